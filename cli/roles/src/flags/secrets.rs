//! The flags that name the cluster secret, the JWT signing keys and the change feed's token, and the reading
//! of their files.
//!
//! A secret is never a flag's value, because other users can read arguments and environments. Loose
//! file permissions are only a warning, because containers often mount secrets that way.

use std::{
    io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use clap::Args;
use dulse_shared::{
    id::Collection,
    net::{
        address::is_loopback,
        cluster_identity::ClusterIdentity,
        cluster_secret::{ClusterSecret, ParseSecretError},
        token::TokenKeys,
    },
    process::{Exit, one_line},
    shell::ShellCommand,
    text_file,
};

use super::paths::unreadable;

/// The number of bytes of a secret's file that count. The rest is ignored, since a secret is one
/// line.
const MAX_BYTES: usize = 4 << 10;
/// The maximum number of cluster secrets in one file: the old one and the new one, during a
/// rotation.
const MAX_SECRETS: usize = 2;
/// The mode bits that let users other than the owner read or write a file.
const OTHERS: u32 = 0o066;
const GROUP_READ: u32 = 0o040;

/// The flag that names the file with the cluster secret.
#[derive(Clone, Debug, Default, Args)]
pub struct SecretArgs {
    /// File containing the secret from `dulse cluster new-secret`, or a long random text; enables mutual TLS on
    /// cluster ports.
    #[arg(long, value_name = "FILE", env = "DULSE_CLUSTER_SECRET_FILE")]
    pub(crate) cluster_secret_file: Option<PathBuf>,
}

impl SecretArgs {
    /// The TLS identity for cluster ports, derived from the cluster secret. None if there is no
    /// secret.
    pub fn identity(&self) -> Result<Option<ClusterIdentity>, Exit> {
        let Some(path) = &self.cluster_secret_file else { return Ok(None) };
        let (secret, also_accepted) = read(path).map_err(Exit::Usage)?;
        for other in &also_accepted {
            tracing::info!(
                "also accepting the cluster secret with the fingerprint {}",
                other.fingerprint()
            );
        }
        let identity = ClusterIdentity::accepting(&secret, &also_accepted);
        identity.map(Some).map_err(|error| Exit::Failed(one_line(&error)))
    }

    /// Returns the TLS identity for a server that listens on `bind`, and logs how its cluster port
    /// is protected.
    pub(crate) fn server_identity(&self, bind: &str) -> Result<Option<ClusterIdentity>, Exit> {
        let identity = self.identity()?;
        match &identity {
            Some(identity) => tracing::info!(
                "cluster ports use mutual TLS; the cluster secret has the fingerprint {}",
                identity.fingerprint()
            ),
            None if !is_loopback(bind) => tracing::info!(
                "no --cluster-secret-file: the cluster port is on loopback only, so other \
                 machines cannot join; generate a secret with `dulse cluster new-secret`"
            ),
            None => {}
        }
        Ok(identity)
    }
}

/// The flags that name the signing keys of the fid API's tokens.
#[derive(Clone, Debug, Default, Args)]
pub struct TokenArgs {
    /// File containing the JWT signing key for fid API writes, the same on every server [default: no
    /// authentication].
    #[arg(long, value_name = "FILE", env = "DULSE_JWT_SIGNING_KEY_FILE")]
    jwt_signing_key_file: Option<PathBuf>,
    /// File containing the JWT signing key for fid API reads [default: no authentication].
    #[arg(long, value_name = "FILE", env = "DULSE_JWT_READ_SIGNING_KEY_FILE")]
    jwt_read_signing_key_file: Option<PathBuf>,
    /// Collections whose files anyone may read despite the read key, the same on every server. `/`
    /// names the default collection.
    #[arg(
        long,
        value_name = "NAMES",
        env = "DULSE_PUBLIC_COLLECTIONS",
        value_delimiter = ',',
        value_parser = public_collection,
        requires = "jwt_read_signing_key_file"
    )]
    public_collections: Vec<Collection>,
}

impl TokenArgs {
    pub(crate) const fn has_write_key(&self) -> bool {
        self.jwt_signing_key_file.is_some()
    }

    pub fn keys(&self) -> Result<TokenKeys, Exit> {
        let key = |path: &Option<PathBuf>| {
            let Some(path) = path else { return Ok(None) };
            match read_secret(path)?.trim() {
                "" => Err(Exit::Usage(format!("the JWT key file {} is empty", path.display()))),
                key => Ok(Some(key.to_owned())),
            }
        };
        let write = key(&self.jwt_signing_key_file)?;
        let read = key(&self.jwt_read_signing_key_file)?;
        if write.is_some() && write == read {
            return Err(Exit::Usage(
                "the JWT read and write key files have the same key, so a read token could \
                 delete files: use different keys"
                    .to_owned(),
            ));
        }
        let public_collections = Arc::new(self.public_collections.iter().cloned().collect());
        Ok(TokenKeys { public_collections, ..TokenKeys::new(write.as_deref(), read.as_deref()) })
    }
}

/// An empty name is refused, so that a stray comma does not publish the default collection.
fn public_collection(name: &str) -> Result<Collection, String> {
    match name.trim() {
        "" => Err("a name is empty: write / for the default collection".to_owned()),
        "/" => Ok(Collection::default()),
        name => name.parse().map_err(|error| format!("{error}")),
    }
}

/// The flag that names the file with the change feed's token.
#[derive(Clone, Debug, Args)]
pub struct ChangesTokenArgs {
    /// File containing the bearer token of the change feed, the same on every volume server.
    #[arg(long, value_name = "FILE", env = "DULSE_CHANGES_TOKEN_FILE")]
    changes_token_file: Option<PathBuf>,
}

impl ChangesTokenArgs {
    pub fn read(&self) -> Result<Option<String>, Exit> {
        let Some(path) = &self.changes_token_file else { return Ok(None) };
        let name = path.display();
        let text = read_secret(path)?;
        let token = text.trim();
        if !(16..=1024).contains(&token.len()) || !token.bytes().all(|byte| byte.is_ascii_graphic())
        {
            return Err(Exit::Usage(format!(
                "the token in {name} must have 16 to 1024 printable ASCII characters, without \
                 spaces: create one with `openssl rand -hex 20`"
            )));
        }
        Ok(Some(token.to_owned()))
    }
}

/// Reads a cluster secret file, and returns its first secret and the further ones that are also
/// accepted.
fn read(path: &Path) -> Result<(ClusterSecret, Vec<ClusterSecret>), String> {
    let name = path.display();
    let text = read_file(path).map_err(|error| {
        format!(
            "cannot read the cluster secret file {name}: {error}: copy it from another server, or \
             generate one with `dulse cluster new-secret`"
        )
    })?;
    let invalid = |error: ParseSecretError| format!("the cluster secret file {name}: {error}");
    let lines = text.lines().map(str::parse::<ClusterSecret>);
    let mut secrets = lines.filter(|parsed| *parsed != Err(ParseSecretError::Empty));
    let secret = secrets.next().unwrap_or(Err(ParseSecretError::Empty)).map_err(invalid)?;
    let others: Vec<ClusterSecret> = secrets.collect::<Result<_, _>>().map_err(invalid)?;
    if others.len() >= MAX_SECRETS {
        return Err(format!(
            "the cluster secret file {name} has more than {MAX_SECRETS} secrets: remove the old ones"
        ));
    }
    Ok((secret, others))
}

pub fn read_secret(path: &Path) -> Result<String, Exit> {
    read_file(path).map_err(|error| unreadable(path, &error))
}

pub(super) fn read_file(path: &Path) -> io::Result<String> {
    let mut text = text_file::read(path)?;
    let metadata = path.metadata()?;
    // A root-owned file may be group-readable: that is how root shares a secret with a service, and
    // how Kubernetes mounts one.
    let intended = if metadata.uid() == 0 { GROUP_READ } else { 0 };
    if metadata.mode() & OTHERS & !intended != 0 {
        let name = path.display();
        let chmod = ShellCommand::new("chmod 600").arg(path);
        tracing::warn!(
            "the secret file {name} is accessible to other users: run `{chmod}`, and make \
             the user that runs dulse its owner"
        );
    }
    text.truncate(text.floor_char_boundary(MAX_BYTES));
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_machine_is_loopback() {
        for host in ["127.0.0.1", "127.0.0.2", "::1", "[::1]", "localhost"] {
            assert!(is_loopback(host), "{host}");
        }
        for host in ["0.0.0.0", "::", "10.0.0.1", "storage.example"] {
            assert!(!is_loopback(host), "{host}");
        }
    }
}
