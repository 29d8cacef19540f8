//! `dulse lookup`: which servers hold a volume.

use clap::Args;
use dulse_cli_roles::flags::{ClientArgs, OutputArgs};
use dulse_shared::{
    id::{Fid, VolumeId},
    net::public_url::direct_address,
    process::{Exit, failed},
    wire::{Location, LookupResponse},
};

use crate::output::say;

/// Show which servers hold a volume.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  dulse lookup 3\n  dulse lookup 3,01637037d6")]
pub struct LookupArgs {
    /// A volume id or a fid.
    #[arg(value_name = "VOLUME|FID", value_parser = parse_subject)]
    subject: LookupSubject,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    master: ClientArgs,
}

/// The argument of `dulse lookup`: a volume, or a needle in it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum LookupSubject {
    /// Look up the servers of this volume.
    Volume(VolumeId),
    /// Look up the servers of this needle's volume.
    Needle(Fid),
}

/// Parses a volume id such as `3`, or a fid such as `3,01637037d6`.
fn parse_subject(text: &str) -> Result<LookupSubject, String> {
    if text.contains(',') {
        let fid = text.parse().map(LookupSubject::Needle);
        return fid.map_err(|error: dulse_shared::id::ParseFidError| error.to_string());
    }
    let volume = text.parse().map(LookupSubject::Volume);
    volume.map_err(|error: dulse_shared::id::ParseVolumeIdError| error.to_string())
}

impl LookupArgs {
    /// Prints one URL per replica: the volume server's, or the needle's on that server.
    pub(crate) async fn run(&self) -> Result<(), Exit> {
        let client = self.master.connect(None)?;
        let subject = self.subject;
        let volume = match subject {
            LookupSubject::Volume(volume) => volume,
            LookupSubject::Needle(fid) => fid.volume,
        };
        let locations = client.lookup(volume).await.map_err(failed)?;
        if self.output.json {
            say::json(&LookupResponse { volume_id: volume.to_string(), locations })?;
            return Ok(());
        }
        for location in &locations {
            let server = address_of(location, &locations);
            say::line(&match subject {
                LookupSubject::Volume(_) => client.http().url(server, ""),
                LookupSubject::Needle(fid) => client.url_of(server, fid),
            })?;
        }
        Ok(())
    }
}

/// The address of the server at `location`. That is its public URL, unless the URL has a proxy's path,
/// or `all` has another server with the same one.
fn address_of<'a>(location: &'a Location, all: &[Location]) -> &'a str {
    let Location { url, public_url } = location;
    let is_shared = all.iter().any(|other| other.public_url == *public_url && other.url != *url);
    if is_shared { url } else { direct_address(url, public_url) }
}
