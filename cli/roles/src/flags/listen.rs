//! The flags that say where a server listens, and how it authenticates.

use clap::Args;

use super::{
    secrets::{SecretArgs, TokenArgs},
    tls::TlsArgs,
};

/// The flags for a server's bind address, advertised address, secrets and certificates.
#[derive(Debug, Default, Args)]
pub struct ListenArgs {
    /// Set both --bind and --advertise.
    #[arg(long, value_name = "HOST", env = "DULSE_IP")]
    pub ip: Option<String>,
    /// Address to listen on [default: 127.0.0.1; with --peers, its own address in that list, or
    /// else that of its route to them].
    #[arg(long, value_name = "HOST", env = "DULSE_BIND")]
    pub bind: Option<String>,
    /// Host name or IP address advertised to clients and other servers [default: as --bind; if that
    /// is a wildcard, the address that --peers selects].
    #[arg(long, value_name = "HOST", env = "DULSE_ADVERTISE")]
    pub advertise: Option<String>,
    #[command(flatten)]
    pub secret: SecretArgs,
    #[command(flatten)]
    pub tokens: TokenArgs,
    #[command(flatten)]
    pub tls: TlsArgs,
}
