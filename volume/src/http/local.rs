//! Reads and spool space for the S3 gateway in this process, without the HTTP layer.
//!
//! Only a plain success is served here. Forwarding, repair and error reports stay with the GET route.

use dulse_shared::{
    id::Fid,
    net::gateway::{Caller, LocalVolumes, SpoolSpace, WholeNeedle},
};
use futures_util::future::BoxFuture;

use super::state::{HttpSettings, PublicPort};
use crate::{
    disk::SpoolClaim,
    io::reader::{Found, read_needle},
};

impl LocalVolumes for PublicPort {
    fn url(&self) -> &str {
        &self.settings.url
    }

    fn read_whole(&self, fid: Fid) -> BoxFuture<'_, Option<WholeNeedle>> {
        Box::pin(async move {
            let HttpSettings { store, traffic, clock, .. } = &self.settings;
            let volume = store.volume(fid.volume).filter(|_| self.caller == Caller::Gateway)?;
            let begun = clock.boot();
            let Ok(Found::Whole(needle)) = read_needle(&volume, fid.key, fid.cookie).await else {
                return None;
            };
            if needle.meta.is_gzipped || needle.meta.is_chunk_manifest {
                return None;
            }
            traffic.note(true, false, needle.data.len() as u64, clock.since(begun));
            Some(WholeNeedle { pairs: needle.meta.pairs, data: needle.data })
        })
    }

    fn spool_space(&self) -> Option<Box<dyn SpoolSpace>> {
        let usable = self.settings.store.data_dirs().iter().filter(|dir| dir.failure().is_none());
        let dir = usable.max_by_key(|dir| dir.space().available_bytes())?;
        Some(Box::new(SpoolClaim::new(dir.space())))
    }
}
