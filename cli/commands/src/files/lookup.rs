//! `dulse lookup`: which servers hold a volume.

use dulse_client::{error::ClientError, files::client::Client};
use dulse_shared::{
    id::{Fid, VolumeId},
    wire::LookupResponse,
};

use super::{Outcome, say};

/// The argument of `dulse lookup`: a volume, or a needle in it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LookupSubject {
    /// Look up the servers of this volume.
    Volume(VolumeId),
    /// Look up the servers of this needle's volume.
    Needle(Fid),
}

/// Parses a volume id such as `3`, or a fid such as `3,01637037d6`.
pub fn parse_subject(text: &str) -> Result<LookupSubject, String> {
    if text.contains(',') {
        let fid = text.parse().map(LookupSubject::Needle);
        return fid.map_err(|error: dulse_shared::id::ParseFidError| error.to_string());
    }
    let volume = text.parse().map(LookupSubject::Volume);
    volume.map_err(|error: dulse_shared::id::ParseVolumeIdError| error.to_string())
}

/// Prints one URL per replica: the volume server's, or the needle's on that server.
pub async fn lookup(
    client: &Client,
    subject: &LookupSubject,
    json: bool,
) -> Result<Outcome, ClientError> {
    let volume = match subject {
        LookupSubject::Volume(volume) => *volume,
        LookupSubject::Needle(fid) => fid.volume,
    };
    let locations = client.lookup(volume).await?;
    if json {
        say::json(&LookupResponse { volume_id: volume.to_string(), locations })?;
        return Ok(Outcome::Done);
    }
    for location in locations {
        let server = location.public_url;
        say::data(&match subject {
            LookupSubject::Volume(_) => client.http().url(&server, ""),
            LookupSubject::Needle(fid) => client.url_of(&server, *fid),
        })?;
    }
    Ok(Outcome::Done)
}
