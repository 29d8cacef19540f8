//! The workload against an in-memory target that injects faults.

use std::collections::BTreeMap;

use axum::body::Bytes;

use super::*;
use crate::load::target::ObjectLocation;

const PLAN: Plan = Plan { size_bytes: 64, count: 100, duration: None, concurrency: 4, keep: false };

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    None,
    /// Every write is stored, and reported as failed.
    LostAcknowledgements,
    /// Object 7 has the content of object 8.
    WrongContent,
    /// Every tenth object cannot be deleted.
    FailingDeletes,
}

struct Memory {
    fault: Fault,
    objects: Mutex<BTreeMap<u32, Bytes>>,
    reads: Mutex<Vec<u32>>,
}

impl Target for Memory {
    type Key = u32;

    const API: &'static str = "memory";

    async fn prepare(&self) -> Result<(), String> {
        Ok(())
    }

    async fn write(
        &self,
        index: u32,
        content: Bytes,
        on_attempt: impl Fn(u32) + Send + Sync,
    ) -> Result<u32, String> {
        on_attempt(index);
        self.objects.lock().insert(index, content);
        if self.fault == Fault::LostAcknowledgements {
            Err(format!("lost {index}"))
        } else {
            Ok(index)
        }
    }

    async fn read(&self, key: u32, verifier: &mut Verifier) -> Result<(), String> {
        self.reads.lock().push(key);
        let key = if self.fault == Fault::WrongContent && key == 7 { 8 } else { key };
        verifier.check(&self.objects.lock()[&key])
    }

    async fn delete(&self, key: u32) -> Result<Deletion, String> {
        if self.fault == Fault::FailingDeletes && key.is_multiple_of(10) {
            return Err("unavailable".to_owned());
        }
        Ok(self.objects.lock().remove(&key).map_or(Deletion::NotFound, |_| Deletion::Deleted))
    }

    async fn tear_down(&self) -> Result<(), String> {
        Ok(())
    }

    fn location(&self, _keys: &[u32]) -> Option<ObjectLocation> {
        None
    }
}

async fn run_with(fault: Fault) -> Arc<Workload<Memory>> {
    let target = Memory { fault, objects: Mutex::default(), reads: Mutex::default() };
    let workload = Workload::new(target, PLAN);
    workload.run().await;
    workload
}

/// The name, requests and errors of each phase.
fn counts(workload: &Workload<Memory>) -> Vec<(&'static str, u64, u64)> {
    workload.finish().iter().map(|phase| (phase.name, phase.requests, phase.errors)).collect()
}

#[tokio::test]
async fn every_object_is_read_once_in_random_order_and_deleted() {
    let workload = run_with(Fault::None).await;
    assert_eq!(counts(&workload), [("write", 100, 0), ("read", 100, 0), ("delete", 100, 0)]);
    let mut reads = workload.target.reads.lock().clone();
    assert!(!reads.is_sorted());
    reads.sort_unstable();
    assert_eq!(reads, (0..100).collect::<Vec<_>>());
    assert!(workload.target.objects.lock().is_empty() && workload.remaining_keys().is_empty());
}

#[tokio::test]
async fn failing_writes_end_the_phase_and_what_they_stored_is_deleted() {
    let workload = run_with(Fault::LostAcknowledgements).await;
    assert_eq!(counts(&workload), [("write", MAX_ERRORS, MAX_ERRORS)]);
    assert_eq!(workload.first_error().unwrap(), "cannot write an object: lost 0");
    assert!(workload.target.objects.lock().is_empty());
}

#[tokio::test]
async fn the_content_of_another_object_is_an_error() {
    let workload = run_with(Fault::WrongContent).await;
    assert_eq!(counts(&workload), [("write", 100, 0), ("read", 100, 1), ("delete", 100, 0)]);
    assert!(workload.first_error().unwrap().starts_with("cannot read object 7: content mismatch"));
}

#[tokio::test]
async fn exactly_the_objects_that_cannot_be_deleted_remain() {
    let workload = run_with(Fault::FailingDeletes).await;
    let mut remaining = workload.remaining_keys();
    remaining.sort_unstable();
    assert_eq!(remaining, (0..100).step_by(10).collect::<Vec<_>>());
    assert!(workload.target.objects.lock().keys().eq(&remaining));
}
