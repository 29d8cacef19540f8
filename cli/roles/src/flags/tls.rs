//! The `--tls-…-file` flags, which name the certificate of the client ports and the CAs that verify
//! it.

use std::path::PathBuf;

use clap::Args;
use dulse_shared::{
    net::public_tls::{Authorities, CertificateError, PublicTls},
    process::{Exit, one_line},
    shell::ShellCommand,
};

/// The flag that names the CAs that a client trusts.
#[derive(Clone, Debug, Default, Args)]
pub struct CaArgs {
    /// PEM file with the CA certificates that verify the servers' client ports [default: plain HTTP].
    #[arg(long, value_name = "FILE", env = "DULSE_TLS_CA_FILE")]
    tls_ca_file: Option<PathBuf>,
}

impl CaArgs {
    pub(crate) fn authorities(&self) -> Result<Option<Authorities>, Exit> {
        self.tls_ca_file.as_deref().map(Authorities::read).transpose().map_err(|e| unusable(&e))
    }

    /// The start of a `curl` command line that trusts the configured CAs.
    pub fn curl(&self) -> ShellCommand {
        let curl = ShellCommand::new("curl");
        match &self.tls_ca_file {
            // curl takes no `--cacert=FILE`, so the path must not begin with a dash.
            Some(file) if file.as_os_str().as_encoded_bytes().starts_with(b"-") => {
                curl.option("--cacert", PathBuf::from(".").join(file))
            }
            Some(file) => curl.option("--cacert", file),
            None => curl,
        }
    }
}

/// The flags that name the TLS files of a server's client ports.
#[derive(Debug, Default, Args)]
pub struct TlsArgs {
    /// PEM file with the TLS certificate chain for client ports; set it on all servers or none [default:
    /// plain HTTP].
    #[arg(long, value_name = "FILE", env = "DULSE_TLS_CERT_FILE")]
    tls_cert_file: Option<PathBuf>,
    /// PEM file with the certificate's private key.
    #[arg(long, value_name = "FILE", env = "DULSE_TLS_KEY_FILE")]
    tls_key_file: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) authority: CaArgs,
}

impl TlsArgs {
    /// Loads the certificate for a server that advertises the host `name`. None if TLS is not
    /// configured.
    pub fn read(&self, name: &str) -> Result<Option<PublicTls>, Exit> {
        match (&self.tls_cert_file, &self.tls_key_file, self.authority.authorities()?) {
            (None, None, None) => Ok(None),
            (Some(chain), Some(key), Some(authorities)) => {
                let files = (chain.clone(), key.clone());
                let tls = PublicTls::read(files, name.to_owned(), authorities);
                tls.map(Some).map_err(|e| unusable(&e))
            }
            _ => Err(Exit::Usage(
                "a server needs all of --tls-cert-file, --tls-key-file and --tls-ca-file, or none"
                    .to_owned(),
            )),
        }
    }
}

fn unusable(error: &CertificateError) -> Exit {
    Exit::Usage(one_line(error))
}
