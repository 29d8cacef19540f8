//! Generates the run tokens by which the masters recognize this server's directories. A token is
//! *drawn* at each start, at a stop, and periodically while volumes change. A copy of a directory
//! that predates the latest token is then refused.
//!
//! A token is stored in every directory before a heartbeat presents it. If it cannot be stored, the
//! previous token stays in force.
//!
//! A directory of feature level 4 has no marks, but the end of every volume's log as of its last token.
//! A server that starts with shorter logs presents none of its stored tokens, so it also counts as an
//! older copy.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use dulse_shared::{
    clock::BootTime,
    id::VolumeId,
    wire::{Condition, FeatureLevel, RunToken, VolumeReport},
};
use parking_lot::Mutex;

use crate::{
    disk::{DataDir, JsonFile, log_ends::LogEnds, token_file::DirectoryTokens},
    io::blocking::on_blocking_pool,
    store::{ReportTable, Store},
};

const TICK: Duration = Duration::from_millis(500);
/// The interval between new run tokens while volumes change. Each token costs two syncs here, and
/// an entry in the masters' log.
const INTERVAL: Duration = Duration::from_secs(30);
/// The maximum time by which storing a token on a slow disk delays the first and the last
/// heartbeat.
const WAIT_LIMIT: Duration = Duration::from_secs(1);
/// The maximum number of run tokens that are kept. Each start without a leader adds one.
const MAX_TOKENS: usize = 32;
/// The maximum number of outdated volumes that a heartbeat lists. Any others appear only in the
/// log.
const MAX_OUTDATED: usize = 64;

#[derive(Debug)]
pub(crate) struct TokenKeeper {
    store: Store,
    /// The run tokens that heartbeats present. `None` until the directories have been read.
    tokens: Mutex<Option<DirectoryTokens>>,
    is_contested: AtomicBool,
    /// The volumes whose files were replaced by older ones. No new token is stored until the
    /// masters accept that, so that the newer files can still be put back.
    outdated: Mutex<Vec<VolumeId>>,
    /// When this run last drew a token, and the digest of the volumes at that time. The lock is
    /// held during a draw.
    last_draw: Mutex<Option<(BootTime, u64)>>,
}

impl TokenKeeper {
    pub(crate) fn new(store: Store) -> Arc<Self> {
        let (tokens, is_contested, outdated, last_draw) = Default::default();
        Arc::new(Self { store, tokens, is_contested, outdated, last_draw })
    }

    pub(super) fn current(&self) -> DirectoryTokens {
        self.tokens.lock().clone().unwrap_or_default()
    }

    pub(super) fn outdated_volumes(&self) -> Vec<VolumeId> {
        self.outdated.lock().clone()
    }

    /// Drops the tokens that are older than `token`, which the masters have confirmed. The next
    /// draw stores the shorter list.
    pub(super) fn confirm(&self, token: RunToken) {
        let mut tokens = self.tokens.lock();
        let Some(tokens) = tokens.as_mut() else { return };
        let Some(index) = tokens.values.iter().position(|value| *value == token.value) else {
            return;
        };
        self.outdated.lock().clear();
        tokens.values.drain(..index);
        tokens.generation = tokens.generation.max(token.generation);
        if token.is_contested && tokens.values.len() == 1 {
            self.is_contested.store(true, Ordering::Relaxed);
        }
    }

    /// Reads the stored tokens, and generates this run's first token. Call it before the first
    /// heartbeat.
    pub(super) async fn start(self: &Arc<Self>) {
        let keeper = self.clone();
        match on_blocking_pool(move || Ok(keeper.read())).await {
            Ok(tokens) => *self.tokens.lock() = Some(tokens),
            Err(error) => tracing::error!("cannot read the run tokens: {error}"),
        }
        self.draw_now().await;
    }

    /// Generates and stores a new token, unless no volume has changed since the last one.
    pub(super) async fn draw_now(self: &Arc<Self>) {
        // After the timeout, the draw finishes in the background.
        drop(tokio::time::timeout(WAIT_LIMIT, self.clone().draw_after(Duration::ZERO)).await);
    }

    pub(super) async fn run(self: Arc<Self>) {
        loop {
            tokio::time::sleep(self.store.shared().clock.until_tick(TICK)).await;
            self.clone().draw_after(INTERVAL).await;
        }
    }

    async fn draw_after(self: Arc<Self>, interval: Duration) {
        if self.store.level().active() >= FeatureLevel::LOWEST
            && let Err(error) = on_blocking_pool(move || self.draw_if_due(interval)).await
        {
            tracing::warn!("cannot store a new run token, so the previous one stays: {error}");
        }
    }

    fn draw_if_due(&self, interval: Duration) -> io::Result<()> {
        if !self.outdated.lock().is_empty() {
            return Ok(());
        }
        let mut last_draw = self.last_draw.lock();
        let now = self.store.shared().clock.boot();
        self.restore_files();
        let failed: Vec<_> =
            self.store.data_dirs().iter().filter(|dir| dir.failure().is_some()).collect();
        // Skip the draw while a disk has failed, because it would lack the new token when it
        // returns. A copy that has taken a directory's place is meant to lack it.
        if !failed.iter().all(|dir| is_swapped(dir)) {
            return Ok(());
        }
        let interval = if failed.is_empty() { interval } else { Duration::ZERO };
        let last = last_draw.filter(|_| !self.is_contested.swap(false, Ordering::Relaxed));
        if last.is_some_and(|(at, _)| now.since(at) < interval) {
            return Ok(());
        }
        let digest = ReportTable::of(&self.store).log_digest();
        if last.is_some_and(|(_, before)| before == digest) {
            return Ok(());
        }
        *last_draw = Some((now, digest));
        self.dirs().try_for_each(|dir| LogEnds::delete(dir))?;
        let mut next = self.current();
        let value = rand::random();
        add(&mut next, value);
        self.dirs().try_for_each(|dir| next.write(dir))?;
        self.tokens.lock().iter_mut().for_each(|tokens| add(tokens, value));
        Ok(())
    }

    pub(super) fn has_marks(&self) -> bool {
        self.store.level().active() >= FeatureLevel::MARKS
    }

    /// Rewrites the token file in each directory where it was removed or replaced. Otherwise the
    /// masters would take the server for a copy at its next start.
    fn restore_files(&self) {
        let tokens = self.current();
        let Some(latest) = tokens.values.last() else { return };
        for dir in self.store.data_dirs().iter().filter(|dir| dir.is_in_place()) {
            if !DirectoryTokens::read(dir).is_ok_and(|stored| stored.values.contains(latest))
                && let Err(error) = tokens.write(dir)
            {
                tracing::warn!(
                    "cannot restore the run tokens in {}: {error}",
                    dir.path().display()
                );
            }
        }
    }

    fn dirs(&self) -> impl Iterator<Item = &Arc<DataDir>> {
        self.store.data_dirs().iter().filter(|dir| dir.failure().is_none())
    }

    /// Reads the tokens of the directory that has the newest ones, because a directory that was
    /// added or was out of service has missed some.
    fn read(&self) -> DirectoryTokens {
        let read = |dir: &Arc<DataDir>| {
            let path = dir.path().display();
            let log = |error: &_| tracing::error!("cannot read the run tokens in {path}: {error}");
            let tokens = DirectoryTokens::read(dir).inspect_err(log).ok()?;
            Some((tokens, LogEnds::read(dir).inspect_err(log).unwrap_or_default()))
        };
        let all = self.dirs().filter_map(read);
        let newest = all.max_by_key(|(tokens, _)| (tokens.generation, tokens.values.len()));
        let (tokens, ends) = newest.unwrap_or_default();
        if self.has_marks() {
            return tokens;
        }
        let mut outdated = outdated_volumes(&ends, &self.store.reports());
        if outdated.is_empty() {
            return tokens;
        }
        outdated.truncate(MAX_OUTDATED);
        *self.outdated.lock() = outdated;
        DirectoryTokens { generation: 0, values: vec![rand::random()] }
    }
}

/// Returns the volumes whose logs end before their stored `ends`. Damaged volumes are excluded:
/// they have their own health finding, which leaves the other volumes in service.
fn outdated_volumes(ends: &LogEnds, reports: &[VolumeReport]) -> Vec<VolumeId> {
    let is_outdated =
        |report: &&VolumeReport| report.condition != Condition::Damaged && ends.is_ahead_of(report);
    let ids: Vec<VolumeId> = reports.iter().filter(is_outdated).map(|report| report.id).collect();
    for id in &ids {
        tracing::error!(volume = %id, "its files are older than those that this server had");
    }
    ids
}

fn is_swapped(dir: &DataDir) -> bool {
    !dir.is_in_place() && DirectoryTokens::read(dir).is_ok_and(|tokens| !tokens.values.is_empty())
}

/// Appends a token. A full list drops its middle token, because the masters have one of the oldest
/// or one of the newest.
fn add(tokens: &mut DirectoryTokens, value: u64) {
    if tokens.values.len() >= MAX_TOKENS {
        tokens.values.remove(MAX_TOKENS / 2);
    }
    tokens.values.push(value);
}
