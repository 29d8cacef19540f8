//! The flag that names the admin token, and the reading of its file.

use std::{
    ops::RangeInclusive,
    path::{Path, PathBuf},
};

use clap::Args;
use dulse_shared::{net::admin_key::AdminKey, process::Exit};

use super::secrets::read_file;

/// The allowed lengths of an admin token: too long to guess, and short enough for a header.
const LENGTHS: RangeInclusive<usize> = 16..=1_024;

#[derive(Clone, Debug, Args)]
pub struct AdminTokenArgs {
    /// File containing a token that makes its sender a trusted client, and an administrator of the admin pages;
    /// /vol/grow, /vol/vacuum and /col/delete then require it, unless a write key or --s3-only disables them.
    /// Use the same on every master.
    #[arg(long, value_name = "FILE", env = "DULSE_ADMIN_TOKEN_FILE")]
    admin_token_file: Option<PathBuf>,
}

impl AdminTokenArgs {
    pub fn key(&self) -> Result<Option<AdminKey>, Exit> {
        let Some(path) = &self.admin_token_file else { return Ok(None) };
        read_token(path).map(Some).map_err(|cause| {
            Exit::Usage(format!("cannot use the admin token file {}: {cause}", path.display()))
        })
    }
}

fn read_token(path: &Path) -> Result<AdminKey, String> {
    let text = read_file(path).map_err(|error| error.to_string())?;
    let token = text.trim();
    if !LENGTHS.contains(&token.len()) || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(format!(
            "the token must have {} to {} printable ASCII characters and no spaces: generate one with \
             `head -c 32 /dev/urandom | base64`",
            LENGTHS.start(),
            LENGTHS.end()
        ));
    }
    Ok(AdminKey::derive(token))
}
