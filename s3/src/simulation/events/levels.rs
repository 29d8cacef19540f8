//! Below feature level 3, nothing writes a row that an older gateway could not read.

use dulse_catalog::FeatureLevel;

use crate::{
    metadata::events::{
        kind::Dialect,
        listeners,
        rules::Rule,
        subscriptions,
        targets::{self, TargetEndpoint, TargetSettings},
    },
    simulation::{
        requests::BUCKET,
        scheduler::{Simulation, finish},
    },
};

#[test]
fn targets_rules_and_listeners_wait_for_feature_level_3() {
    let cluster = Simulation::new(0);
    let store = &cluster.gateways[0].storage.store;
    let settings = TargetSettings::new(TargetEndpoint::Webhook { url: String::new() });
    let rule = |queue: &str| Rule {
        id: String::new(),
        queue: queue.to_owned(),
        arn: String::new(),
        dialect: Dialect::Aws,
        events: vec!["s3:ObjectCreated:*".to_owned()],
        prefix: String::new(),
        suffix: String::new(),
    };
    let attempts = || {
        [
            finish(targets::put(store, "hook", &settings, None, false)),
            finish(subscriptions::configure(store, BUCKET, &[rule("hook")], true)),
            finish(listeners::register(store, BUCKET, &rule("~1"))),
        ]
    };
    cluster.world().feature_level = FeatureLevel::ACCESS_CONTROL;
    let before = cluster.world().catalog.snapshot();
    for attempt in attempts() {
        assert!(attempt.unwrap_err().to_string().contains("finalize-upgrade"));
    }
    assert_eq!(cluster.world().catalog.snapshot(), before);
    cluster.world().feature_level = FeatureLevel::CONVERGENCE;
    assert_eq!(attempts(), [Ok(()), Ok(()), Ok(())]);
}
