//! The flags with which a command reaches a cluster, confirms a loss and formats its output.

use clap::Args;
use dulse_client::Client;
use dulse_shared::{
    net::{address::ServerAddress, cluster_identity::ClusterIdentity, peer::PeerClient},
    process::{Exit, one_line},
};

use super::{ListenArgs, secrets::SecretArgs, tls::CaArgs};

/// The flags that a command needs to reach a cluster's public ports.
#[derive(Debug, Args)]
pub struct ClientArgs {
    /// Comma-separated master addresses; a host name may resolve to several masters.
    #[arg(
        long,
        value_name = "HOST:PORT",
        env = "DULSE_MASTER",
        value_delimiter = ',',
        default_value = "127.0.0.1:9333"
    )]
    pub master: Vec<String>,
    #[command(flatten)]
    pub tls: CaArgs,
    // Every command takes the secret's flag, so that one set of flags serves all. Only commands
    // that may call cluster ports read the file, because the users of other commands may not be allowed
    // to.
    #[command(flatten)]
    secret: SecretArgs,
}

impl ClientArgs {
    /// Creates a client for the masters. With `identity`, it can also administer a cluster that has
    /// a secret.
    pub fn connect(&self, identity: Option<&ClusterIdentity>) -> Result<Client, Exit> {
        let authorities = self.tls.authorities()?;
        let client = Client::with_trust(&self.master, identity, authorities.as_ref());
        client.map_err(|error| Exit::Usage(one_line(&error)))
    }

    /// Creates a client for files, which uses the cluster ports if a public port does not trust it.
    /// Anyone may add and read files, so a secret that this user cannot open is no error.
    pub fn connect_for_files(&self) -> Result<Client, Exit> {
        let path = self.secret.cluster_secret_file.as_ref();
        let is_readable = path.is_some_and(|path| std::fs::File::open(path).is_ok());
        let identity = if is_readable { self.secret.identity()? } else { None };
        self.connect(identity.as_ref())
    }
}

/// The flag that selects the output format.
#[derive(Debug, Args)]
pub struct OutputArgs {
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// The flags that a command needs to reach the cluster ports.
#[derive(Debug, Args)]
pub struct AdminArgs {
    #[command(flatten)]
    master: ClientArgs,
}

impl AdminArgs {
    /// Builds the flags with which a server administers its own cluster, from the server's own
    /// settings.
    pub(crate) fn of_server(listen: &ListenArgs, masters: &[ServerAddress]) -> Self {
        let master = masters.iter().map(ToString::to_string).collect();
        let tls = listen.tls.authority.clone();
        let secret = listen.secret.clone();
        Self { master: ClientArgs { master, tls, secret } }
    }

    pub fn connect(&self) -> Result<Client, Exit> {
        self.master.connect(self.master.secret.identity()?.as_ref())
    }

    /// Creates an HTTP client for cluster ports, which authenticates with the cluster secret.
    pub fn peers(&self) -> Result<PeerClient, Exit> {
        Ok(PeerClient::new(self.master.secret.identity()?.as_ref()))
    }

    /// Creates an HTTP client for public ports, which trusts the configured CAs.
    pub fn http(&self) -> Result<PeerClient, Exit> {
        Ok(PeerClient::for_public_ports(self.master.tls.authorities()?.as_ref()))
    }

    /// The addresses of the masters' public ports, from `--master`.
    pub fn masters(&self) -> Vec<String> {
        self.master.master.clone()
    }
}

/// The flags of a command that can give up data or replicas.
#[derive(Debug, Args)]
pub struct ConfirmArgs {
    /// Confirm a change that gives up data or replicas; without this flag, it is only described.
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub admin: AdminArgs,
}
