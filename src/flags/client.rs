//! The flags with which a command reaches a cluster, confirms a deletion and formats its output.

use clap::Args;
use dulse_client::Client;
use dulse_process::{Exit, one_line};
use dulse_shared::net::{
    address::ServerAddress, cluster_identity::ClusterIdentity, peer::PeerClient,
};

use super::{ListenArgs, secrets::SecretArgs, tls::AuthorityArgs};

/// What a command needs to reach public ports.
#[derive(Debug, Args)]
pub(crate) struct ClientArgs {
    /// Comma-separated master addresses; a host name may resolve to several masters.
    #[arg(
        long,
        value_name = "HOST:PORT",
        env = "DULSE_MASTER",
        value_delimiter = ',',
        default_value = "127.0.0.1:9333"
    )]
    pub(crate) master: Vec<String>,
    #[command(flatten)]
    pub(crate) tls: AuthorityArgs,
    // Every command takes it, so that one set of flags serves all. Only those that call cluster ports read
    // the file, which the users of the others may not be allowed to.
    #[command(flatten)]
    secret: SecretArgs,
}

impl ClientArgs {
    /// With an identity, the client can administer a cluster that has a secret.
    pub(crate) fn connect(&self, identity: Option<&ClusterIdentity>) -> Result<Client, Exit> {
        let authorities = self.tls.authorities()?;
        let client = Client::with_trust(&self.master, identity, authorities.as_ref());
        client.map_err(|error| Exit::Usage(one_line(&error)))
    }
}

/// How results are printed.
#[derive(Debug, Args)]
pub(crate) struct OutputArgs {
    /// Print JSON.
    #[arg(long)]
    pub(crate) json: bool,
}

/// What a command needs to reach cluster ports.
#[derive(Debug, Args)]
pub(crate) struct AdminArgs {
    #[command(flatten)]
    master: ClientArgs,
}

impl AdminArgs {
    /// How a server with these flags administers its own cluster.
    pub(crate) fn of_server(listen: &ListenArgs, masters: &[ServerAddress]) -> Self {
        let master = masters.iter().map(ToString::to_string).collect();
        let tls = listen.tls.authority.clone();
        let secret = listen.secret.clone();
        Self { master: ClientArgs { master, tls, secret } }
    }

    pub(crate) fn connect(&self) -> Result<Client, Exit> {
        self.master.connect(self.master.secret.identity()?.as_ref())
    }

    /// For cluster ports.
    pub(crate) fn peers(&self) -> Result<PeerClient, Exit> {
        Ok(PeerClient::new(self.master.secret.identity()?.as_ref()))
    }

    /// For public ports.
    pub(crate) fn http(&self) -> Result<PeerClient, Exit> {
        Ok(PeerClient::for_public_ports(self.master.tls.authorities()?.as_ref()))
    }

    /// Public ports of masters.
    pub(crate) fn masters(&self) -> Vec<String> {
        self.master.master.clone()
    }
}

/// The flags of a command that deletes data.
#[derive(Debug, Args)]
pub(crate) struct ConfirmArgs {
    /// Confirm the deletion; without it, only show what would be deleted.
    #[arg(long)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}
