//! Compares a second copy of an adopted volume with a member, and sets it aside, so that this server
//! can take a real replica.
//!
//! SeaweedFS's replicas can differ, and have no log that would say which is newer. So the copy is
//! never discarded here. Each needle is compared by its cookie, length and stored checksum, which
//! needs no data to be read or sent.

use std::{collections::VecDeque, io, sync::Arc, time::Duration};

use axum::{
    Json, Router,
    extract::{Query, State},
};
use dulse_shared::{
    id::{Cookie, Fid, NeedleKey, VolumeId},
    net::{
        json_request::JsonRequest,
        route::{Get, TypedRouter},
        routes,
    },
    wire::{
        Code, Problem,
        replicas::{Differences, SecondCopies},
    },
};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use crate::{
    engine::volume::Volume,
    io::{
        blocking::on_blocking_pool,
        reader::{ReadContext, read_frame},
    },
    replication::Replicator,
    store::disposal::set_aside_second_copy,
};

/// The route that returns a [`Page`] of a replica: `GET` with a [`PageQuery`].
const PAGE_ROUTE: Get<Page, PageQuery> = Get::new("/replica/checksums");
/// The maximum number of needles in a page. Each takes two reads.
const PAGE_LEN: usize = 1_000;
/// The timeout for a page, which suffices if a hard disk seeks for each read.
const PAGE_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum number of differences that heartbeats name.
const MAX_REPORTED: usize = 5;
/// The maximum number of differences in the list beside a copy, which is built in memory.
const MAX_LISTED: u64 = 100_000;
/// The pause after a failure, because a retry reads the whole copy again.
const FAILURE_PAUSE: Duration = Duration::from_secs(10);

/// What a replica has under one key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Version {
    Live { cookie: Cookie, len: u32, checksum: u32 },
    Deleted,
    Unreadable,
}

/// Consecutive needles of a replica, in key order.
#[derive(Serialize, Deserialize)]
struct Page {
    needles: VecDeque<(NeedleKey, Version)>,
    /// The first key of the next page; `None` on the last one.
    next: Option<NeedleKey>,
}

#[derive(Serialize, Deserialize)]
struct PageQuery {
    volume: VolumeId,
    first: NeedleKey,
}

#[derive(Clone)]
struct Context {
    replicator: Replicator,
    /// Held while copies are compared, so that only one is read at a time.
    turn: Arc<Mutex<()>>,
}

/// The differences that were found so far.
#[derive(Default)]
struct Comparison {
    differences: Differences,
    list: String,
}

pub(super) fn routes(replicator: Replicator) -> Router {
    Router::new()
        .post(routes::SECOND_COPIES, begin)
        .get(PAGE_ROUTE, send_page)
        .with_state(Context { replicator, turn: Arc::default() })
}

/// Begins to carry out the leader's order, unless an earlier one is under way. The leader repeats
/// it for the copies that remain.
async fn begin(
    State(Context { replicator, turn }): State<Context>,
    JsonRequest(order): JsonRequest<SecondCopies>,
) -> Result<Json<()>, Problem> {
    replicator.store.check_cluster(order.cluster)?;
    let Ok(turn) = turn.try_lock_owned() else { return Ok(Json(())) };
    let open = order.volumes.into_iter().filter_map(|(id, member)| {
        let copy = replicator.store.open_volume(id).filter(|volume| volume.is_foreign())?;
        Some((copy, member))
    });
    let copies: Vec<_> = open.collect();
    replicator.tasks.clone().spawn_in_background(async move {
        tokio::select! {
            () = set_all_aside(&replicator, copies) => {}
            () = replicator.tasks.stopped() => {}
        }
        drop(turn);
    });
    Ok(Json(()))
}

async fn set_all_aside(replicator: &Replicator, copies: Vec<(Arc<Volume>, String)>) {
    for (copy, member) in copies {
        let id = copy.id();
        if let Err(error) = set_aside(replicator, copy, &member).await {
            tracing::warn!("cannot set the second copy of volume {id} aside, will retry: {error}");
            tokio::time::sleep(FAILURE_PAUSE).await;
        }
    }
}

/// Compares `copy` with the replica on the server whose cluster port is `member`, and sets it aside.
async fn set_aside(replicator: &Replicator, copy: Arc<Volume>, member: &str) -> io::Result<()> {
    let id = copy.id();
    let mut comparison = Comparison::default();
    let [mut own, mut served] =
        [(); 2].map(|()| Page { needles: VecDeque::new(), next: NeedleKey::new(1) });
    loop {
        if let Some(first) = own.due() {
            own = read_page(&copy, first).await;
        } else if let Some(first) = served.due() {
            let route = PAGE_ROUTE.with(&PageQuery { volume: id, first });
            let page = replicator.peers.fetch(member, route, PAGE_TIMEOUT).await;
            served = page.map_err(io::Error::other)?;
        } else if let Some(key) = own.first_key().into_iter().chain(served.first_key()).min() {
            comparison.add(id, key, own.take(key), served.take(key));
        } else {
            break;
        }
    }
    let store = replicator.store.clone();
    let Comparison { differences, list } = comparison;
    on_blocking_pool(move || set_aside_second_copy(&store, &copy, &differences, &list)).await
}

async fn send_page(
    State(Context { replicator, .. }): State<Context>,
    Query(PageQuery { volume: id, first }): Query<PageQuery>,
) -> Result<Json<Page>, Problem> {
    let volume = replicator.store.volume(id).ok_or_else(|| {
        Problem::new(Code::VolumeNotFound, format!("volume {id} not found on this server"))
    })?;
    Ok(Json(read_page(&volume, first).await))
}

async fn read_page(volume: &Volume, first: NeedleKey) -> Page {
    let (keys, next) = volume.published().keys_from(first);
    let mut page = Page { needles: VecDeque::new(), next: keys.get(PAGE_LEN).copied().or(next) };
    for key in keys.into_iter().take(PAGE_LEN) {
        page.needles.push_back((key, read_version(volume, key).await));
    }
    page
}

async fn read_version(volume: &Volume, key: NeedleKey) -> Version {
    let Some(located) = volume.locate(key) else { return Version::Deleted };
    match read_frame(ReadContext { volume, key }, &located).await {
        Ok((head, tail)) => Version::Live {
            cookie: head.header().cookie,
            len: head.data_len(),
            checksum: tail.stored_checksum,
        },
        Err(_) => Version::Unreadable,
    }
}

impl Page {
    /// The first key of the next page, once this one is used up.
    fn due(&self) -> Option<NeedleKey> {
        self.next.filter(|_| self.needles.is_empty())
    }

    fn first_key(&self) -> Option<NeedleKey> {
        self.needles.front().map(|(key, _)| *key)
    }

    /// Removes the first needle if it has this key.
    fn take(&mut self, key: NeedleKey) -> Option<Version> {
        if self.first_key() != Some(key) {
            return None;
        }
        self.needles.pop_front().map(|(_, version)| version)
    }
}

impl Comparison {
    /// Compares what the copy and the replica in service have under `key`.
    fn add(
        &mut self,
        volume: VolumeId,
        key: NeedleKey,
        own: Option<Version>,
        served: Option<Version>,
    ) {
        let Some(phrase) = difference(own, served) else { return };
        let cookie = [own, served].into_iter().find_map(|version| match version {
            Some(Version::Live { cookie, .. }) => Some(cookie),
            _ => None,
        });
        let line = match cookie {
            Some(cookie) => format!("{} {phrase}", Fid { volume, key, cookie }),
            None => format!("{volume},{key}… {phrase}"),
        };
        self.differences.count += 1;
        if self.differences.count <= MAX_LISTED {
            self.list += &line;
            self.list.push('\n');
        }
        if self.differences.first.len() < MAX_REPORTED {
            self.differences.first.push(line);
        }
    }
}

/// Describes how the copy's version of a needle differs from the one in service, if it does.
fn difference(own: Option<Version>, served: Option<Version>) -> Option<&'static str> {
    use Version::{Deleted, Live, Unreadable};
    match (own, served) {
        (Some(Unreadable), _) => Some("is unreadable in the copy"),
        (_, Some(Unreadable)) => Some("is unreadable in the volume"),
        // A vacuum drops tombstones.
        (None | Some(Deleted), None | Some(Deleted)) => None,
        (Some(Live { .. }), None) => Some("is only in the copy"),
        (None, Some(Live { .. })) => Some("is missing in the copy"),
        (Some(Live { .. }), Some(Deleted)) => Some("is deleted only in the volume"),
        (Some(Deleted), Some(Live { .. })) => Some("is deleted only in the copy"),
        (Some(Live { .. }), Some(Live { .. })) => (own != served).then_some("has other contents"),
    }
}

#[cfg(test)]
mod tests {
    use super::{
        Version::{Deleted, Unreadable},
        *,
    };

    const fn live(checksum: u32) -> Option<Version> {
        Some(Version::Live { cookie: Cookie(0xab), len: 5, checksum })
    }

    #[test]
    fn checksums_and_tombstones_are_compared_and_each_difference_names_its_file() {
        let pairs = [
            (live(1), live(1)),
            (Some(Deleted), None),
            (live(1), live(2)),
            (live(1), None),
            (None, live(1)),
            (live(1), Some(Deleted)),
            (Some(Deleted), live(1)),
            (live(1), Some(Unreadable)),
        ];
        let mut comparison = Comparison::default();
        for (key, (own, served)) in (1..).zip(pairs) {
            comparison.add(VolumeId::new(7).unwrap(), NeedleKey::new(key).unwrap(), own, served);
        }
        let lines = [
            "7,03000000ab has other contents",
            "7,04000000ab is only in the copy",
            "7,05000000ab is missing in the copy",
            "7,06000000ab is deleted only in the volume",
            "7,07000000ab is deleted only in the copy",
            "7,08000000ab is unreadable in the volume",
        ];
        assert_eq!(comparison.list, lines.join("\n") + "\n");
        assert_eq!(comparison.differences.first, lines[..MAX_REPORTED]);
        assert_eq!(comparison.differences.count, 6);
    }

    #[test]
    fn the_stored_differences_of_feature_level_7_are_read() {
        let stored = r#"{"count":12,"first":["7,04000000ab is only in the copy"]}"#;
        let differences: Differences = serde_json::from_str(stored).unwrap();
        assert_eq!(differences.count, 12);
        assert_eq!(serde_json::to_string(&differences).unwrap(), stored);
    }
}
