//! Where a server listens and what it shows there: the same for masters and volume servers.

use super::{
    cluster_identity::ClusterIdentity,
    public_tls::PublicTls,
    token::{TokenKey, TokenKeys},
};

/// How a server is reached, and by whom; unless told otherwise by anybody on this machine.
#[derive(Clone, Debug)]
pub struct Listening {
    /// The address that its ports listen on.
    pub bind: String,
    /// The name or address that others are told.
    pub advertise: String,
    /// What it shows on cluster ports; without one its own is on loopback and unprotected.
    pub identity: Option<ClusterIdentity>,
    /// What clients have to show for a needle.
    pub tokens: TokenKeys,
    /// How it speaks TLS with clients, if it does.
    pub tls: Option<PublicTls>,
}

impl Listening {
    /// What clients need here, without giving a key away. It has to be the same on every server.
    pub fn access(&self) -> String {
        let mark = |key: &Option<TokenKey>| key.as_ref().map(TokenKey::fingerprint);
        format!(
            "{:?} {:?} {}",
            mark(&self.tokens.write),
            mark(&self.tokens.read),
            self.tls.is_some()
        )
    }

    /// The same for a server that may run with `--s3-only`.
    pub fn access_with(&self, s3_only: bool) -> String {
        self.access() + if s3_only { " s3-only" } else { "" }
    }
}

impl Default for Listening {
    fn default() -> Self {
        let (bind, advertise) = ("127.0.0.1".to_owned(), "127.0.0.1".to_owned());
        Self { bind, advertise, identity: None, tokens: TokenKeys::default(), tls: None }
    }
}
