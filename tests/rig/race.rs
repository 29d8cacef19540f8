//! Clients that overwrite one needle at the same time, and read it from each replica in turn.
//!
//! A user writes only its own needles, so its reads never overlap a write. These do.

use dulse_shared::id::Fid;
use parking_lot::Mutex;
use rand::seq::IndexedRandom;

use crate::{
    client::{Client, Needle},
    history::{Outcome, Version},
};

/// The number of acknowledged writes after which the race moves to a new needle, and so to other
/// servers.
const MAX_WRITES: u32 = 50;
/// The number of writes with an unknown outcome after which the race moves on, because the checker
/// may try every order of them.
const MAX_UNKNOWN: u32 = 3;
const BODY_BYTES: usize = 100;

/// The needle that the racing clients share.
#[derive(Default)]
pub struct Race(Mutex<Option<Contested>>);

#[derive(Clone)]
struct Contested {
    fid: Fid,
    /// The needle's URL at each replica.
    urls: Vec<String>,
    last_version: Version,
    writes: u32,
    unknown: u32,
}

impl Race {
    /// Overwrites the needle at any of its replicas.
    pub fn write(&self, client: &mut Client) {
        let Some(needle) = self.next_version() else { return self.begin(client) };
        let outcome = client.put(&needle, BODY_BYTES);
        let mut current = self.0.lock();
        let Some(contested) = current.as_mut().filter(|it| it.fid == needle.fid) else { return };
        match outcome {
            Outcome::Ok(()) => contested.writes += 1,
            Outcome::Unknown(_) => contested.unknown += 1,
            // The same needle is tried again, so that it gets the first write of the next epoch.
            Outcome::Failed(_) => {}
        }
        if contested.writes >= MAX_WRITES || contested.unknown >= MAX_UNKNOWN {
            *current = None;
        }
    }

    /// Reads the needle from one replica after the other.
    pub fn read(&self, client: &mut Client) {
        let Some(Contested { fid, urls, .. }) = self.0.lock().clone() else { return };
        urls.iter().for_each(|url| client.get(fid, url));
    }

    fn begin(&self, client: &mut Client) {
        if let Some((fid, urls)) = client.assign_with_replicas() {
            let contested =
                Contested { fid, urls, last_version: Version(0), writes: 0, unknown: 0 };
            self.0.lock().get_or_insert(contested);
        }
    }

    fn next_version(&self) -> Option<Needle> {
        let mut current = self.0.lock();
        let contested = current.as_mut()?;
        contested.last_version.0 += 1;
        let url = contested.urls.choose(&mut rand::rng())?.clone();
        Some(Needle { fid: contested.fid, url, version: contested.last_version })
    }
}
