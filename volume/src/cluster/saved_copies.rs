//! Copies a drained server's saved files, unchanged, to servers that stay.
//!
//! A copy takes only spare space: it never purges anything, and never waits. A saved file is known by its
//! time and its size, so a repeated run copies nothing twice.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    io,
    sync::Arc,
    time::Duration,
};

use axum::{
    Json, Router,
    body::Body,
    extract::{Query, State},
};
use bytes::Bytes;
use dulse_shared::{
    id::{Collection, Ts, VolumeId},
    net::{
        json_request::JsonRequest,
        peer::PeerClient,
        route::{Post, Stream, TypedRouter},
        routes,
        tasks::Tasks,
    },
    wire::{
        Code, Problem,
        undelete::{CopySavedFiles, RecordLapse, SavedFilesCopied},
    },
};
use futures_util::{StreamExt, future::join_all, stream};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::{mpsc, watch},
    time::timeout,
};

use crate::{
    disk::{OpenMode, SavedFile, VolumeFile, VolumeName, read_exact_at},
    engine::deleted::write_in_spare_space,
    io::blocking::on_blocking_pool,
    store::Store,
};

const RECEIVE_ROUTE: Post<Stream, (), CopyQuery> = Post::new("/admin/deleted/file");
/// How long a request waits for the copying to end.
const POLL_WAIT: Duration = Duration::from_secs(2);
/// The timeout of a call, before time is added for its bytes at the lowest rate.
const CALL_LIMIT: Duration = Duration::from_secs(30);
const MIN_BYTES_PER_SEC: u64 = 128 << 10;
const PIECE_BYTES: u64 = 256 << 10;

/// The volumes with a saved file that stays behind, once a run has ended.
type RunOutcome = Option<Result<Vec<VolumeId>, Problem>>;

#[derive(Clone)]
pub(crate) struct SavedFileCopier {
    store: Store,
    peers: PeerClient,
    tasks: Tasks,
    last_run: Arc<Mutex<Option<watch::Receiver<RunOutcome>>>>,
    /// Held while a file is on its way.
    sending: Arc<tokio::sync::Mutex<()>>,
}

/// A server that stays.
struct Target {
    address: String,
    /// The most that one of its disks can take.
    spare_bytes: u64,
    saved_files: HashSet<(Ts, u64)>,
}

#[derive(Serialize, Deserialize)]
struct CopyQuery {
    collection: Collection,
    volume: VolumeId,
    at: Ts,
    bytes: u64,
}

impl SavedFileCopier {
    pub(crate) fn new(store: Store, peers: PeerClient, tasks: Tasks) -> Self {
        Self { store, peers, tasks, last_run: Arc::default(), sending: Arc::default() }
    }

    pub(crate) fn routes(self) -> Router {
        Router::new()
            .post(routes::COPY_SAVED_FILES, begin_or_poll)
            .post(RECEIVE_ROUTE, receive)
            .with_state(self)
    }

    /// Waits until the file that is on its way, if any, has arrived or failed.
    pub(crate) async fn settle(&self) {
        drop(self.sending.lock().await);
    }

    /// The run that is in progress, or else a new one. The outcome of an earlier run may be outdated.
    fn current_run(&self, request: CopySavedFiles) -> watch::Receiver<RunOutcome> {
        let mut last_run = self.last_run.lock();
        if let Some(run) = last_run.as_ref().filter(|run| run.has_changed().is_ok()) {
            return run.clone();
        }
        let (outcome, run) = watch::channel(None);
        let copier = self.clone();
        self.tasks.spawn_contained(async move {
            tokio::select! {
                copied = copier.copy_all(request) => drop(outcome.send(Some(copied))),
                () = copier.tasks.stopped() => {}
            }
        });
        last_run.insert(run).clone()
    }

    async fn copy_all(&self, request: CopySavedFiles) -> Result<Vec<VolumeId>, Problem> {
        let mut targets = join_all(request.servers.iter().map(|it| self.examine(it))).await;
        let mut lapses: BTreeMap<VolumeId, Ts> = BTreeMap::new();
        let mut left_behind = BTreeSet::new();
        for (number, dir) in self.store.data_dirs().iter().enumerate() {
            if dir.failure().is_some() {
                continue;
            }
            let trash = dir.trash();
            let listed = on_blocking_pool(move || Ok((trash.saved_files()?, trash.lapses()?)));
            let (files, mut lost) = listed.await.map_err(internal)?;
            for file in files {
                // The files of a deleted volume cannot be undeleted.
                let Some(members) = request.members.get(&file.volume.id) else { continue };
                if !self.copy(number, &file, members, &mut targets).await {
                    left_behind.insert(file.volume.id);
                    lost.push(file);
                }
            }
            for SavedFile { volume, at, .. } in lost {
                lapses.entry(volume.id).and_modify(|until| *until = at.max(*until)).or_insert(at);
            }
        }
        for (volume, until) in lapses {
            let member = request.members.get(&volume).and_then(|members| members.first());
            if let Some(address) = member.and_then(|number| request.servers.get(*number)) {
                let lapse = RecordLapse { volume, until };
                let recorded = self.peers.post(address, routes::RECORD_LAPSE, &lapse, CALL_LIMIT);
                recorded.await.map_err(internal)?;
            }
        }
        Ok(left_behind.into_iter().collect())
    }

    /// A server that does not respond takes nothing.
    async fn examine(&self, address: &str) -> Target {
        let disks = self.peers.fetch(address, routes::DISK_SPACE, CALL_LIMIT).await;
        let disks = disks.unwrap_or_default();
        Target {
            address: address.to_owned(),
            spare_bytes: disks.iter().map(|disk| disk.spare_bytes).max().unwrap_or(0),
            saved_files: disks.into_iter().flat_map(|disk| disk.saved_files).collect(),
        }
    }

    /// Copies a file of the data directory `dir`. Returns whether it no longer depends on this server.
    async fn copy(
        &self,
        dir: usize,
        file: &SavedFile,
        members: &[usize],
        targets: &mut [Target],
    ) -> bool {
        let _sending = self.sending.lock().await;
        let store = self.store.clone();
        let path = file.path.clone();
        let opened = on_blocking_pool(move || {
            let source = store.data_dirs()[dir].files().open(&path, OpenMode::Read)?;
            Ok((source.len()?, source))
        });
        let (bytes, source) = match opened.await {
            Ok(opened) => opened,
            Err(error) => return error.kind() == io::ErrorKind::NotFound,
        };
        if targets.iter().any(|target| target.saved_files.contains(&(file.at, bytes))) {
            return true;
        }
        // The newest member has replaced this server, and so has no saved files of its own.
        let others = (0..targets.len()).filter(|number| !members.contains(number));
        for number in Vec::from_iter(members.iter().rev().copied().chain(others)) {
            let Some(target) = targets.get_mut(number).filter(|it| it.spare_bytes >= bytes) else {
                continue;
            };
            match self.send(&target.address, file, source.clone(), bytes).await {
                Ok(()) => return true,
                Err(error) => {
                    tracing::warn!(
                        "cannot copy {} to {}: {error}",
                        file.path.display(),
                        target.address
                    );
                    target.spare_bytes = self.examine(&target.address).await.spare_bytes;
                }
            }
        }
        false
    }

    async fn send(
        &self,
        address: &str,
        file: &SavedFile,
        source: Arc<dyn VolumeFile>,
        bytes: u64,
    ) -> Result<(), Problem> {
        let read = move |offset: u64| {
            let source = source.clone();
            on_blocking_pool(move || {
                let mut piece = vec![0; PIECE_BYTES.min(bytes - offset) as usize];
                read_exact_at(&*source, &mut piece, offset).map(|()| piece)
            })
        };
        let pieces = stream::iter((0..bytes).step_by(PIECE_BYTES as usize)).then(read);
        let VolumeName { collection, id: volume } = file.volume.clone();
        let route = RECEIVE_ROUTE.with(&CopyQuery { collection, volume, at: file.at, bytes });
        let limit = CALL_LIMIT + Duration::from_secs(bytes / MIN_BYTES_PER_SEC);
        let sent = self.peers.stream(address, route, Body::from_stream(pieces), limit).await;
        sent.map(drop).map_err(internal)
    }
}

async fn begin_or_poll(
    State(copier): State<SavedFileCopier>,
    JsonRequest(request): JsonRequest<CopySavedFiles>,
) -> Result<Json<SavedFilesCopied>, Problem> {
    let mut run = copier.current_run(request);
    drop(timeout(POLL_WAIT, run.changed()).await);
    let outcome = run.borrow().clone().transpose()?;
    Ok(Json(outcome.map_or(SavedFilesCopied::InProgress, |left_behind| SavedFilesCopied::Done {
        left_behind,
    })))
}

async fn receive(
    State(SavedFileCopier { store, .. }): State<SavedFileCopier>,
    Query(query): Query<CopyQuery>,
    body: Body,
) -> Result<Json<()>, Problem> {
    let (sender, receiver) = mpsc::channel(1);
    let feed = async move {
        let mut pieces = body.into_data_stream();
        while let Ok(Some(Ok(piece))) = timeout(CALL_LIMIT, pieces.next()).await
            && sender.send(piece).await.is_ok()
        {}
    };
    let ((), stored) =
        tokio::join!(feed, on_blocking_pool(move || store_copy(&store, query, receiver)));
    stored.map(Json).map_err(internal)
}

fn store_copy(
    store: &Store,
    query: CopyQuery,
    mut pieces: mpsc::Receiver<Bytes>,
) -> io::Result<()> {
    let CopyQuery { collection, volume: id, at, bytes } = query;
    let dirs = store.data_dirs().iter().filter(|dir| dir.failure().is_none());
    let dir = dirs.max_by_key(|dir| dir.space().spare_bytes());
    let dir =
        dir.filter(|dir| dir.space().spare_bytes() >= bytes).ok_or(io::ErrorKind::StorageFull)?;
    let name = VolumeName { collection, id };
    let copy = dir.trash().write_copy(&name, |file| {
        let mut offset = 0;
        while let Some(piece) = pieces.blocking_recv() {
            write_in_spare_space(file, dir.space(), &piece, offset)?;
            offset += piece.len() as u64;
        }
        if offset == bytes { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    })?;
    dir.space().move_to_trash(|trash| trash.install_copy(&copy, &name, at))
}

fn internal(error: impl std::fmt::Display) -> Problem {
    Problem::new(Code::Internal, error.to_string())
}
