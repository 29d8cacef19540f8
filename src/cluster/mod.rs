//! `dulse cluster`, and the secret that makes servers one cluster.

mod command;
mod new_secret;
mod secret_file;
pub(crate) mod survivor;
mod tls_files;

pub(crate) use command::{ClusterCommand, MastersCommand};
pub(crate) use secret_file::{SecretArgs, TokenArgs};
pub(crate) use tls_files::{AuthorityArgs, TlsArgs};
