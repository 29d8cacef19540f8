//! Scripted tests of interleavings that few seeds reach.

use std::time::Duration;

use dulse_s3_store::metadata::{
    events::queue,
    keys::ObjectPath,
    replication::{configuration, progress::ReplicatedKey, rules::Replication},
    rows::ReplicationStatus,
};
use futures_util::FutureExt;

use super::run::{ReplicationRun, TARGET};
use crate::simulation::{
    model::{Attributes, Operation},
    requests::{BUCKET, change},
    scheduler::finish,
};

const PATH: ObjectPath<'static> = ObjectPath { bucket: BUCKET, key: "raced" };

impl ReplicationRun {
    fn with_one_version() -> (Self, Replication) {
        let sites = Self::new(0);
        let body = "body".to_owned();
        let attributes = Attributes::default();
        sites.apply(Operation::Put { body, attributes, if_absent: false });
        let replication = finish(configuration::find(sites.store(), BUCKET, TARGET));
        (sites, replication.unwrap().unwrap())
    }

    fn apply(&self, operation: Operation) {
        self.cluster.advance(Duration::from_secs(1));
        finish(change(&self.cluster.gateways[0].storage, PATH, operation)).unwrap();
    }
}

#[test]
fn a_version_is_found_while_the_deletion_of_its_marker_makes_it_current() {
    for polls in 0.. {
        let (sites, replication) = &ReplicationRun::with_one_version();
        let key = ReplicatedKey { store: sites.store(), replication, path: PATH };
        sites.apply(Operation::Delete);
        let id = finish(key.newest()).unwrap().unwrap().value.version();
        let mut search = Box::pin(key.newest());
        if (0..polls).any(|_| search.as_mut().now_or_never().is_some()) {
            return;
        }
        sites.apply(Operation::DeleteVersion { id, bypass: false });
        assert!(finish(search).unwrap().is_some(), "missed after {polls} polls");
    }
}

#[test]
fn a_version_that_is_edited_while_it_is_sent_is_queued_again() {
    let (sites, replication) = &ReplicationRun::with_one_version();
    let key = ReplicatedKey { store: sites.store(), replication, path: PATH };
    let sent = finish(key.newest()).unwrap().unwrap();
    // Acknowledge the version's own entry, as if it were being sent because of a newer version's
    // entry.
    finish(queue::acknowledge(sites.store(), TARGET, &sites.queued())).unwrap();
    sites.apply(Operation::Tag(sent.value.version(), Some("edited".to_owned())));
    finish(key.record(&sent, ReplicationStatus::Completed, Some("0"))).unwrap();
    assert_eq!(sites.queued().len(), 1);
}
