//! Reads and spool space for the S3 gateway in this process, without the HTTP layer.
//!
//! Only a plain success is served here. Forwarding, repair and error reports stay with the GET route.

use dulse_shared::{
    id::Fid,
    net::gateway::{Caller, LocalVolumes, SpoolSpace, WholeNeedle},
};
use futures_util::future::BoxFuture;

use super::{
    small_reads::{self, read_plain},
    state::{HttpSettings, PublicPort},
};
use crate::disk::SpoolClaim;

impl LocalVolumes for PublicPort {
    fn url(&self) -> &str {
        &self.settings.url
    }

    fn read_whole(&self, fid: Fid) -> BoxFuture<'_, Option<WholeNeedle>> {
        Box::pin(self.counted(read_plain(self, fid)))
    }

    fn read_remote(&self, fid: Fid, size: u64) -> BoxFuture<'_, Option<WholeNeedle>> {
        Box::pin(self.counted(small_reads::read(self, fid, size)))
    }

    fn spool_space(&self) -> Option<Box<dyn SpoolSpace>> {
        let usable = self.settings.store.data_dirs().iter().filter(|dir| dir.failure().is_none());
        let dir = usable
            .max_by_key(|dir| (!dir.liveness().is_stalled(), dir.space().available_bytes()))?;
        Some(Box::new(SpoolClaim::new(dir.space())))
    }
}

impl PublicPort {
    /// Runs a gateway's read, and counts it in this server's traffic statistics if it succeeds.
    async fn counted(
        &self,
        read: impl Future<Output = Option<WholeNeedle>>,
    ) -> Option<WholeNeedle> {
        let HttpSettings { traffic, clock, .. } = &self.settings;
        if self.caller != Caller::Gateway {
            return None;
        }
        let begun = clock.boot();
        let needle = read.await?;
        traffic.note(true, false, needle.data.len() as u64, clock.since(begun));
        Some(needle)
    }
}
