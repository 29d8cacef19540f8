//! What a comparison with the destination finds, after a deletion or in a scan.

use std::{collections::BTreeMap, sync::atomic::Ordering, time::Duration};

use dulse_s3_gateway::workers::{
    events::status,
    replication::{memory_bucket::MemoryBucket, scan},
};
use dulse_s3_store::metadata::{
    codec,
    events::{
        subscriptions,
        targets::{self, Target},
    },
    keys::{self, Table},
    rows::{Bucket, Object},
};
use dulse_shared::wire::EventTargetStatus;

use super::{
    memory_gateway::{MemoryGateway, tagging},
    replication::{CONFIGURE, TARGET, everything},
};

impl MemoryGateway {
    async fn replicated() -> (Self, MemoryBucket) {
        let cluster = Self::with_s3_target().await;
        cluster.as_root(CONFIGURE, &everything()).await;
        (cluster, MemoryBucket::default())
    }

    /// Returns the request that deletes it for good.
    async fn add_version(&self, request: &str, body: &str) -> String {
        let headers = self.as_root(request, body).await.headers;
        let (_, target) = request.split_once(' ').unwrap();
        format!("DELETE {target}?versionId={}", headers["x-amz-version-id"].to_str().unwrap())
    }

    async fn target_status(&self) -> EventTargetStatus {
        status::measure_all(self.gateway.store()).await.unwrap().remove(0)
    }

    async fn wait_for(&self, time: Duration) {
        self.clock.advance(time);
        self.gateway.store().synchronize().await.unwrap();
    }
}

#[tokio::test]
async fn a_key_whose_versions_are_deleted_newest_first_stays_deleted() {
    let (cluster, copies) = MemoryGateway::replicated().await;
    let mut purges = Vec::new();
    for (request, body) in [("PUT", "1"), ("PUT", "22"), ("DELETE", "")] {
        purges.push(cluster.add_version(&format!("{request} /bucket/a"), body).await);
    }
    for (purge, size) in purges.iter().rev().zip([Some(2), Some(1), None]) {
        cluster.replicate_all(&copies).await;
        cluster.as_root(purge, "").await;
        cluster.replicate_all(&copies).await;
        assert_eq!(copies.current("a").map(|version| version.size), size);
    }
    assert_eq!(copies.outline(), "a1 a2 a- a2 a1 a-");
}

#[tokio::test]
async fn a_daily_scan_repairs_what_no_event_announced() {
    let (cluster, copies) = MemoryGateway::replicated().await;
    for key in ["a", "b", "c"] {
        cluster.as_root(&format!("PUT /bucket/{key}"), "1").await;
    }
    assert_eq!(cluster.target_status().await.last_scan_age_secs, None);
    cluster.replicate_all(&copies).await;
    copies.copies.lock().push(("a".to_owned(), Object { size: 9, ..Object::default() }));
    copies.copies.lock().iter_mut().filter(|copy| copy.0 == "b").for_each(|(_, copy)| {
        copy.metadata.tags.insert("k".to_owned(), "x".to_owned());
    });
    cluster.wait_for(scan::INTERVAL / 2).await;
    assert_eq!(cluster.replicate_all(&copies).await, "a1 a9 b1x c1");
    assert!(cluster.target_status().await.last_scan_age_secs >= Some(43_200));
    cluster.wait_for(scan::INTERVAL / 2).await;
    assert_eq!(cluster.replicate_all(&copies).await, "a1 a9 a1 b1 c1");
    assert_eq!(cluster.target_status().await.last_scan_age_secs, Some(0));
}

#[tokio::test]
async fn versions_that_the_destination_has_already_are_adopted_and_follow_edits() {
    let (cluster, copies) = MemoryGateway::replicated().await;
    for body in ["1", "22"] {
        cluster.as_root("PUT /bucket/a", body).await;
    }
    cluster.replicate_all(&copies).await;
    subscriptions::remove_target(cluster.gateway.store(), TARGET, true).await.unwrap();
    cluster.add_s3_target().await;
    cluster.as_root(CONFIGURE, &everything()).await;
    assert_eq!(cluster.replicate_all(&copies).await, "a1 a2");
    cluster.as_root("PUT /bucket/a?tagging", &tagging("k", "x")).await;
    assert_eq!(cluster.replicate_all(&copies).await, "a1 a2x");
    assert_eq!(cluster.target_status().await.dropped, 0);
}

#[tokio::test]
async fn an_edit_reaches_the_later_copy_of_a_version_that_was_sent_twice() {
    let (cluster, copies) = MemoryGateway::replicated().await;
    cluster.as_root("PUT /bucket/a", "1").await;
    cluster.replicate_all(&copies).await;
    let duplicate = copies.copies.lock()[0].clone();
    copies.copies.lock().push(duplicate);
    cluster.as_root("PUT /bucket/a?tagging", &tagging("k", "x")).await;
    assert_eq!(cluster.replicate_all(&copies).await, "a1 a1x");
}

#[tokio::test]
async fn an_edit_whose_copy_is_gone_spares_an_older_copy_with_the_same_bytes() {
    let (cluster, copies) = MemoryGateway::replicated().await;
    for _ in 0..2 {
        cluster.as_root("PUT /bucket/a", "1").await;
    }
    cluster.replicate_all(&copies).await;
    copies.copies.lock().pop();
    cluster.as_root("PUT /bucket/a?tagging", &tagging("k", "x")).await;
    assert_eq!(cluster.replicate_all(&copies).await, "a1 a1x");
}

#[tokio::test]
async fn a_destination_that_cannot_be_read_gets_each_version_once_and_counts_as_unverified() {
    let (cluster, copies) = MemoryGateway::replicated().await;
    copies.is_write_only.store(true, Ordering::Relaxed);
    cluster.as_root("PUT /bucket/a", "1").await;
    let purge = cluster.add_version("PUT /bucket/a", "22").await;
    cluster.replicate_all(&copies).await;
    cluster.wait_for(scan::INTERVAL).await;
    assert_eq!(cluster.replicate_all(&copies).await, "a1 a2");
    assert_eq!(cluster.target_status().await.unreadable, 1);
    cluster.as_root(&purge, "").await;
    assert_eq!(cluster.replicate_all(&copies).await, "a1 a2 a1");
    cluster.as_root("PUT /bucket/a?tagging", &tagging("k", "x")).await;
    cluster.replicate_all(&copies).await;
    assert_eq!(cluster.replication_status("a").await, "FAILED");
}

#[tokio::test]
async fn a_scan_waits_for_the_destination_and_counts_what_it_still_lacks() {
    let (cluster, copies) = MemoryGateway::replicated().await;
    let store = cluster.gateway.store();
    cluster.as_root("PUT /bucket/a", "1").await;
    cluster.replicate_all(&copies).await;
    copies.copies.lock()[0].1.metadata.user_defined.insert("other".to_owned(), String::new());
    for _ in 0..2 {
        targets::resume(store, TARGET).await.unwrap();
        copies.is_down.store(true, Ordering::Relaxed);
        assert!(scan::step(store, TARGET, &copies).await.is_err());
        let status = cluster.target_status().await;
        assert_eq!(
            (&*status.state, status.backlog, status.last_scan_age_secs),
            ("scanning", 0, None)
        );
        copies.is_down.store(false, Ordering::Relaxed);
        assert_eq!(cluster.replicate_all(&copies).await, "a1");
        assert_eq!(cluster.target_status().await.dropped, 1);
    }
}

#[tokio::test]
async fn a_key_that_the_destination_cannot_have_is_queued_once_and_leaves_with_its_version() {
    let (cluster, copies) = MemoryGateway::replicated().await;
    cluster.replicate_all(&copies).await;
    let purge = cluster.add_version("PUT /bucket/a//b", "1").await;
    cluster.wait_for(scan::INTERVAL).await;
    scan::step(cluster.gateway.store(), TARGET, &copies).await.unwrap();
    assert_eq!(cluster.target_status().await.backlog, 1);
    cluster.as_root(&purge, "").await;
    assert_eq!(cluster.replicate_all(&copies).await, "");
}

#[test]
fn the_rows_of_level_4_keep_their_format() {
    let text = include_str!("../../../tests/fixtures/s3-rows-4.json");
    let rows: BTreeMap<String, String> = serde_json::from_str(text).unwrap();
    let target_key = Table::Targets.key("offsite");
    let bucket_key = keys::bucket("bucket");
    let target: Target = codec::decode(&target_key, &rows[&target_key]).unwrap();
    let bucket: Bucket = codec::decode(&bucket_key, &rows[&bucket_key]).unwrap();
    assert!(target.scans().unwrap().ended_ms.is_some() && bucket.accepted_source_ms.is_some());
    assert_eq!(*codec::encode(&target).unwrap(), rows[&target_key]);
    assert_eq!(*codec::encode(&bucket).unwrap(), rows[&bucket_key]);
}
