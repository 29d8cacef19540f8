//! The order and the pace in which a sender hands out entries, under a manual clock.

use std::{sync::Arc, time::Duration};

use dulse_catalog::{Commit, MemoryCatalog};
use dulse_s3_store::metadata::{
    events::targets::{self, Pause, TargetEndpoint, TargetSettings},
    keys,
    store::Store,
};
use dulse_shared::clock::Clock;
use rand::{SeedableRng, rngs::StdRng};

use super::{
    backoff::OUTAGE_KEYS,
    failure::Fault,
    sender::{ChainOutcome, EntryChain, Sender},
};

const NOW_NS: u64 = 1_800_000_000_000_000_000;
const SECOND: Duration = Duration::from_secs(1);

struct Scene {
    store: Store,
    sender: Sender,
}

impl Scene {
    /// With an old entry for each of these keys' hashes, numbered from 0.
    async fn new(page_entries: usize, hashes: impl IntoIterator<Item = u64>) -> Self {
        let catalog = Arc::new(MemoryCatalog::default());
        let random = StdRng::seed_from_u64(0);
        let store = Store::new(catalog, Clock::manual(NOW_NS), String::new(), SECOND, random);
        let settings = TargetSettings::new(TargetEndpoint::Webhook { url: String::new() });
        targets::put(&store, "hook", &settings, None, false).await.unwrap();
        let target = targets::find(&mut store.begin(), "hook").await.unwrap().value;
        let scene = Self { sender: Sender::new(&store, "hook", &target, page_entries), store };
        for (sequence, hash) in (0..).zip(hashes) {
            scene.enqueue(sequence, hash).await;
        }
        scene
    }

    async fn enqueue(&self, sequence: u64, hash: u64) {
        let rows = vec![(keys::event("hook", sequence, hash), Some("".into()))];
        let _ = self.store.catalog().commit(&Commit { rows, ..Commit::default() }).await.unwrap();
    }

    async fn take(&mut self) -> Vec<EntryChain> {
        self.sender.advance(&self.store).await.unwrap()
    }

    /// Returns the chains' sequence numbers.
    fn finish(&mut self, chains: Vec<EntryChain>, result: Result<(), Fault>) -> Vec<u64> {
        let entries = chains.iter().flat_map(|chain| &chain.entries);
        let sequences = entries.map(|entry| keys::event_of(&entry.key).0).collect();
        for chain in chains {
            let failure = result.err().map(|fault| (0, fault.because("failed")));
            self.sender.finish(ChainOutcome { chain, failure }, self.store.clock.boot());
        }
        sequences
    }

    async fn round(&mut self, result: Result<(), Fault>) -> Vec<u64> {
        let chains = self.take().await;
        self.finish(chains, result)
    }
}

#[tokio::test]
async fn a_slow_key_keeps_its_order_and_delays_no_other() {
    let mut scene = Scene::new(2, [7, 7, 7, 8, 7]).await;
    let slow = scene.take().await;
    assert_eq!(scene.round(Ok(())).await, [3]);
    assert_eq!(scene.finish(slow, Ok(())), [0, 1]);
    assert_eq!(scene.round(Ok(())).await, [2, 4]);
}

#[tokio::test]
async fn a_new_entry_is_sent_at_once_and_a_late_or_failed_one_by_the_next_sweep() {
    let mut scene = Scene::new(10, [7]).await;
    assert_eq!(scene.round(Err(Fault::Unavailable)).await, [0]);
    for (sequence, hash) in [(1, 8), (NOW_NS, 7), (NOW_NS + 1, 9)] {
        scene.enqueue(sequence, hash).await;
    }
    assert_eq!(scene.round(Ok(())).await, [NOW_NS + 1]);
    scene.store.clock.advance(SECOND);
    assert_eq!(scene.round(Ok(())).await, [0, NOW_NS, 1]);
}

#[tokio::test]
async fn a_dead_target_gets_few_attempts_and_one_success_retries_all() {
    let mut scene = Scene::new(100, 0..300).await;
    assert_eq!(scene.round(Err(Fault::Unavailable)).await.len(), 100);
    assert_eq!(scene.round(Err(Fault::Unavailable)).await.len(), OUTAGE_KEYS);
    assert_eq!(scene.round(Ok(())).await.len(), OUTAGE_KEYS);
    assert_eq!(scene.round(Ok(())).await, Vec::from_iter(0..100));
}

#[tokio::test]
async fn a_target_that_hangs_holds_two_pages_and_a_paused_one_gets_none() {
    let mut scene = Scene::new(2, 0..10).await;
    let [first, second, third] = [scene.take().await, scene.take().await, scene.take().await];
    assert_eq!((second.len(), third.len()), (2, 0));
    scene.finish(first, Ok(()));
    targets::pause(&scene.store, "hook", Pause::Operator).await.unwrap();
    assert!(scene.take().await.is_empty());
}

#[tokio::test]
async fn a_long_run_of_rejected_events_does_not_hide_the_next_for_good() {
    // With and without an outage.
    for (rejected, fault) in [(1_000, Fault::TimedOut), (30, Fault::Rejected)] {
        let mut scene = Scene::new(rejected / 10, 0..=rejected as u64).await;
        let mut tried = Vec::new();
        for _ in 0..50 {
            tried.extend(scene.round(Err(fault)).await);
            scene.store.clock.advance(100 * SECOND);
        }
        assert!(tried.contains(&(rejected as u64)), "after {rejected}");
    }
}

#[tokio::test]
async fn rejected_events_are_no_outage_and_their_retries_take_turns_beside_new_keys() {
    let mut scene = Scene::new(50, 0..150).await;
    for _ in 0..3 {
        assert_eq!(scene.round(Err(Fault::Rejected)).await.len(), 50);
    }
    assert!(scene.take().await.is_empty());
    let mut retried = Vec::new();
    for sweep in 0..3 {
        scene.store.clock.advance(100 * SECOND);
        scene.enqueue(1_000 + sweep, 1_000 + sweep).await;
        let mut chains = Vec::new();
        for _ in 0..5 {
            chains.extend(scene.take().await);
        }
        let new = chains.split_off(50);
        assert_eq!(scene.finish(new, Ok(())), [1_000 + sweep]);
        retried.extend(scene.finish(chains, Err(Fault::Rejected)));
    }
    assert_eq!(retried, Vec::from_iter(0..150));
}

#[tokio::test]
async fn once_retries_succeed_all_rejected_events_are_sent_at_full_speed() {
    let mut scene = Scene::new(50, 0..200).await;
    for _ in 0..5 {
        scene.round(Err(Fault::Rejected)).await;
    }
    scene.store.clock.advance(100 * SECOND);
    let mut delivered = Vec::new();
    for _ in 0..5 {
        delivered.extend(scene.round(Ok(())).await);
    }
    assert_eq!(delivered, Vec::from_iter(0..200));
}

#[tokio::test]
async fn the_error_of_an_earlier_sender_stands_until_a_delivery_succeeds_or_the_queue_is_empty() {
    for queued in [1, 0] {
        let mut scene = Scene::new(10, 0..queued).await;
        let target =
            async |store: &Store| targets::find(&mut store.begin(), "hook").await.unwrap().value;
        targets::record_failures(&scene.store, "hook", 1, Some("no response")).await.unwrap();
        scene.sender = Sender::new(&scene.store, "hook", &target(&scene.store).await, 10);
        let chains = scene.take().await;
        scene.take().await;
        assert_eq!(target(&scene.store).await.last_error.is_some(), queued > 0);
        scene.finish(chains, Ok(()));
        scene.take().await;
        assert_eq!(target(&scene.store).await.last_error, None);
    }
}
