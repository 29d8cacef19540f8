//! The results and the costs of deleting many versions at once.

use dulse_s3_store::{
    audit::{self, Action, Change, Recorder, Source},
    metadata::{
        bucket::usage::Usage,
        events::{
            entry::Entry,
            kind::Dialect,
            queue::Counts,
            rules, subscriptions,
            targets::{self, TargetEndpoint, TargetSettings},
        },
        keys::Table,
        object::{
            bulk_delete::{Deletion, Outcome, delete_all},
            history::{EtagPattern, Preconditions},
            object_lock::Governance,
        },
        store::Store,
    },
};
use parking_lot::Mutex;

use super::{counting::CountingCatalog, *};

const TARGET: &str = "target";

/// An entry of a request: a key and a version id.
type Named = (String, Option<String>);

#[derive(Default)]
struct Trail(Mutex<Vec<Change>>);

impl Recorder for Trail {
    fn record(&self, _: Source, changes: Vec<Change>) {
        self.0.lock().extend(changes);
    }
}

/// A cluster whose bucket has a lifecycle rule, so that deletions of versions are anchored.
fn cluster_with_rule(seed: u64) -> Simulation {
    let cluster = Simulation::new(seed);
    let rule = Rule { prefix: "", tag: None, kept_versions: 0 };
    cluster.change(A, Operation::SetRule(Some(rule))).unwrap();
    cluster
}

/// Stores the rows of `count` empty versions of a key, and returns them oldest first.
fn add_versions(cluster: &Simulation, key: &str, count: u64) -> Vec<Named> {
    let path = ObjectPath { bucket: BUCKET, key };
    let mut txn = cluster.storage().store.begin();
    let now_ns = cluster.world().now_ns;
    let mut named = Vec::new();
    for number in 1..=count {
        let version = Object { stamp: now_ns + number, is_versioned: true, ..Object::default() };
        let row_key =
            if number == count { keys::object(path) } else { keys::version(path, version.stamp) };
        txn.writes.put(row_key, &version).unwrap();
        named.push((key.to_owned(), version.version_id()));
    }
    txn.writes.add(Table::Usage.key(BUCKET), &[1, count as i64, 0]);
    assert!(finish(txn.commit()).unwrap());
    named
}

fn deletion((key, id): &Named) -> Deletion<'_> {
    Deletion { key, version_id: id.as_deref(), preconditions: Preconditions::default() }
}

fn delete(store: &Store, named: &[Named]) -> Vec<Outcome> {
    let deletions: Vec<_> = named.iter().map(deletion).collect();
    finish(delete_all(store, BUCKET, &deletions, Governance::Enforce))
}

/// Returns the bucket's usage, after checking it against the rows.
fn usage(cluster: &Simulation) -> Usage {
    let world = cluster.world();
    assert!(invariants::assert_usage(&world.catalog, BUCKET));
    Usage::of_counter(world.catalog.snapshot().get(&*Table::Usage.key(BUCKET)))
}

/// Adds a target that refuses changes beyond `max_backlog` events, and a rule for all deletions.
fn subscribe(store: &Store, max_backlog: u64) {
    let mut settings = TargetSettings::new(TargetEndpoint::Webhook { url: String::new() });
    settings.max_backlog = max_backlog;
    settings.refuses_when_full = true;
    finish(targets::put(store, TARGET, &settings, None, false)).unwrap();
    let rule = rules::Rule {
        id: TARGET.to_owned(),
        queue: TARGET.to_owned(),
        arn: String::new(),
        dialect: Dialect::Aws,
        events: vec!["s3:ObjectRemoved:*".to_owned()],
        prefix: String::new(),
        suffix: String::new(),
    };
    finish(subscriptions::configure(store, BUCKET, &[rule], true)).unwrap();
}

#[test]
fn a_request_commits_once_for_each_key_and_anchors_once() {
    let cluster = cluster_with_rule(VERSIONED);
    let named: Vec<_> =
        (0..200).flat_map(|key| add_versions(&cluster, &key.to_string(), 5)).collect();
    let (catalog, store) = CountingCatalog::start(&cluster);
    // The second request is a repetition, which must still anchor.
    for commits in [200, 0] {
        assert_eq!(delete(&store, &named), vec![Ok(None); 1_000]);
        let costs = catalog.take_costs();
        assert_eq!((costs.commits, costs.anchors), (commits, 1));
        assert_eq!(usage(&cluster), Usage::default());
    }
}

#[test]
fn a_thousand_versions_of_one_key_are_deleted_in_few_commits_that_fit() {
    // Control characters grow sixfold in events, so the second key's commits have to be divided.
    for (key, count, most_commits) in [("a".to_owned(), 1_000, 32), ("\u{1}".repeat(1_024), 60, 20)]
    {
        let cluster = cluster_with_rule(VERSIONED);
        let mut named = add_versions(&cluster, &key, count + 1);
        let (_, oldest) = named.remove(0);
        named.reverse();
        let (catalog, store) = CountingCatalog::start(&cluster);
        subscribe(&store, count);
        catalog.take_costs();
        assert!(delete(&store, &named).iter().all(Result::is_ok));
        let costs = catalog.take_costs();
        assert!(costs.commits <= most_commits && costs.anchors == 1, "{costs:?}");
        assert_eq!(cluster.object(ObjectPath { bucket: BUCKET, key: &key }).version_id(), oldest);
        assert_eq!(usage(&cluster), Usage { objects: 1, versions: 1, bytes: 0 });
        let events = finish(store.walk(Table::Events.prefix()).all::<Entry>()).unwrap();
        let notified = events.into_iter().map(|event| event.value.version);
        assert!(notified.eq(named.into_iter().map(|(_, id)| id)), "events are not in order");
    }
}

#[test]
fn each_entry_has_the_result_that_it_would_have_in_a_request_of_its_own() {
    let cluster = cluster_with_rule(LOCKED);
    let [oldest, held, plain] = ["oldest", "held", "plain"].map(|body| {
        cluster.change(A, put(body)).unwrap();
        cluster.object(A).version()
    });
    cluster.change(A, Operation::LegalHold(held.clone(), true)).unwrap();
    let store = &cluster.storage().store;
    let marker = delete(store, &[("a".to_owned(), None)]).remove(0).unwrap().unwrap();
    cluster.advance(Duration::from_secs(1));
    let ids = [&*marker, &held, &plain, &plain, &plain, "invalid", &marker, "null", &oldest];
    let mut named: Vec<Named> = ids.map(|id| ("a".to_owned(), Some(id.to_owned()))).into();
    named.push(("a".to_owned(), None));
    let mut deletions: Vec<_> = named.iter().map(deletion).collect();
    deletions[2].preconditions.if_match = Some(EtagPattern::OneOf(vec!["other".to_owned()]));
    let trail = Arc::new(Trail::default());
    let request = delete_all(store, BUCKET, &deletions, Governance::Enforce);
    let mut outcomes = finish(audit::recorded(Some(trail.clone()), Source::Request, request));

    let new_marker = outcomes.pop().unwrap().unwrap().unwrap();
    let expected = [
        Ok(Some(marker.clone())),
        Err(Error::Locked),
        Err(Error::PreconditionFailed("If-Match")),
        Ok(None),
        Ok(None),
        Err(objects::check_version_id("invalid").unwrap_err()),
        Ok(None),
        Ok(None),
        Ok(None),
    ];
    assert_eq!(outcomes, expected);
    let changes = std::mem::take(&mut *trail.0.lock());
    let logged: Vec<_> =
        changes.into_iter().map(|it| (it.action, it.version_id.unwrap())).collect();
    let deleted = [plain, oldest, marker].map(|id| (Action::Delete, id));
    assert_eq!(logged, [&deleted[..], &[(Action::Create, new_marker)]].concat());
    assert_eq!(finish(get(cluster.storage(), A, Some(&held))).unwrap(), "held");
    assert_eq!(usage(&cluster), Usage { objects: 0, versions: 1, bytes: 4 });
    cluster.purge_and_settle();
}

#[test]
fn a_full_queue_refuses_only_the_deletions_whose_events_do_not_fit() {
    let cluster = cluster_with_rule(VERSIONED);
    let named = add_versions(&cluster, "a", 8);
    let store = &cluster.storage().store;
    subscribe(store, 3);
    let expected = [vec![Ok(None); 3], vec![Err(Error::QueueFull); 5]].concat();
    assert_eq!(delete(store, &named), expected);
    assert_eq!(finish(Counts::read(store, TARGET)).unwrap().queued, 3);
    assert_eq!(usage(&cluster).versions, 5);
}

#[test]
fn without_the_anchor_no_deletion_of_a_version_is_acknowledged() {
    let cluster = cluster_with_rule(VERSIONED);
    let mut named = add_versions(&cluster, "a", 2);
    named.push(("b".to_owned(), None));
    let (catalog, store) = CountingCatalog::start(&cluster);
    *catalog.anchors_fail.lock() = true;
    for _ in 0..2 {
        let outcomes = delete(&store, &named);
        let is_unknown = |outcome: &Outcome| matches!(outcome, Err(Error::OutcomeUnknown(_)));
        assert!(outcomes[..2].iter().all(is_unknown) && outcomes[2].is_ok(), "{outcomes:?}");
    }
}

#[test]
fn the_expired_versions_of_a_key_share_commits() {
    let cluster = cluster_with_rule(VERSIONED);
    add_versions(&cluster, "a", 1_000);
    cluster.advance(3 * DAY);
    cluster.gateways.iter().for_each(|it| finish(it.storage.store.synchronize()).unwrap());
    let (catalog, store) = CountingCatalog::start(&cluster);
    finish(lifecycle::expire(&store)).unwrap();
    // The pass has hidden the current version only now, so that one is not due yet.
    assert_eq!(usage(&cluster).versions, 1);
    let costs = catalog.take_costs();
    assert!(costs.commits <= 40, "{costs:?}");
}
