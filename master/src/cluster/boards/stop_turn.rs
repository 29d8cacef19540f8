//! Which server may stop next in a rolling restart.
//!
//! A turn only bridges the time from its grant until the server is down: health findings take over from
//! there. It is therefore short, and not replicated.

use dulse_shared::{clock::BootTime, wire::Member};

#[derive(Default)]
pub(crate) struct StopTurns {
    /// The term of the last request, and when the first one in that term arrived.
    pub(crate) term: Option<(u64, BootTime)>,
    pub(crate) current: Option<StopTurn>,
}

pub(crate) struct StopTurn {
    /// The server as the operator named it.
    pub(crate) address: String,
    /// Its run at that time. The turn ends with the next one.
    pub(crate) holder: Member,
    pub(crate) granted_at: BootTime,
}
