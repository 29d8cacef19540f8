//! The answer of `/dir/assign`.

use serde::{Deserialize, Serialize};

use crate::id::{Fid, NeedleKey};

/// A fid to write to and where.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AssignResponse {
    /// The first fid; `fid_1` … `fid_{count−1}` follow.
    pub fid: Fid,
    /// `host:port` of a volume server that holds the volume.
    pub url: String,
    /// The same for clients outside.
    #[serde(rename = "publicUrl")]
    pub public_url: String,
    /// How many fids were assigned, at least 1.
    pub count: u64,
    /// What volume servers want to be shown for them, if anything; it is in the `Authorization` header too.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub auth: String,
}

impl AssignResponse {
    /// All assigned fids: consecutive keys with the same volume and cookie.
    pub fn fids(&self) -> impl Iterator<Item = Fid> {
        let keys = (0..self.count).map_while(|n| self.fid.key.as_u64().checked_add(n));
        keys.map_while(NeedleKey::new).map(|key| Fid { key, ..self.fid })
    }
}
