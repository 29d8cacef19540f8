//! The listener and authentication settings that masters and volume servers have in common.

use super::{
    address::is_loopback,
    cluster_identity::ClusterIdentity,
    connection::{can_identify_users, runs_as_unmapped_user},
    public_tls::PublicTls,
    token::{TokenKey, TokenKeys},
};

/// A server's addresses and credentials. The default is loopback without authentication.
#[derive(Clone, Debug)]
pub struct Listening {
    pub bind: String,
    /// The host name or address that is advertised to other servers and clients.
    pub advertise: String,
    /// The credentials for mutual TLS on the cluster port. Without them, that port
    /// binds to loopback.
    pub identity: Option<ClusterIdentity>,
    /// The keys of the JWTs that authorize access to needles.
    pub tokens: TokenKeys,
    /// The TLS configuration of the public port, if TLS is enabled.
    pub tls: Option<PublicTls>,
}

impl Listening {
    /// A summary of the JWT and TLS settings that reveals no key. It must be equal on all servers.
    pub fn access(&self) -> String {
        let mark = |key: &Option<TokenKey>| key.as_ref().map(TokenKey::fingerprint);
        let TokenKeys { write, read, public_collections } = &self.tokens;
        let mut summary = format!("{:?} {:?} {}", mark(write), mark(read), self.tls.is_some());
        for collection in public_collections.iter() {
            summary += &format!(" public={:?}", collection.as_str());
        }
        summary
    }

    /// Whether a port that is meant for the server's own user cannot tell the other users from it.
    pub fn admits_all_local_users(&self) -> bool {
        let has_no_secret = self.identity.is_none();
        ((has_no_secret || is_loopback(&self.bind)) && !can_identify_users())
            || (has_no_secret && runs_as_unmapped_user())
    }

    /// Like [`Self::access`], but the summary also includes the `--s3-only` setting.
    pub fn access_with(&self, s3_only: bool) -> String {
        self.access() + if s3_only { " s3-only" } else { "" }
    }
}

impl Default for Listening {
    fn default() -> Self {
        let bind = "127.0.0.1".to_owned();
        let advertise = "127.0.0.1".to_owned();
        Self { bind, advertise, identity: None, tokens: TokenKeys::default(), tls: None }
    }
}
