//! The response of `/dir/assign`.

use serde::{Deserialize, Serialize};

use crate::id::{Fid, NeedleKey};

/// An assigned fid, and the server to upload it to.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AssignResponse {
    /// The first assigned fid. Any others are `fid_1` … `fid_{count−1}`.
    pub fid: Fid,
    /// The `host:port` of a volume server that holds the fid's volume.
    pub url: String,
    /// The server's address for external clients.
    #[serde(rename = "publicUrl")]
    pub public_url: String,
    /// How many fids were assigned, at least 1.
    pub count: u64,
    /// The write token, if volume servers require one. It is also returned in the `Authorization` header.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub auth: String,
    /// The URL of an upload link, if one was asked for.
    #[serde(rename = "uploadUrl", default, skip_serializing_if = "String::is_empty")]
    pub upload_url: String,
}

impl AssignResponse {
    /// All assigned fids: consecutive keys with the same volume and cookie.
    pub fn fids(&self) -> impl Iterator<Item = Fid> {
        let keys = (0..self.count).map_while(|n| self.fid.key.as_u64().checked_add(n));
        keys.map_while(NeedleKey::new).map(|key| Fid { key, ..self.fid })
    }
}
