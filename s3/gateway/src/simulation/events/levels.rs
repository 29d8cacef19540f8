//! Tests that no feature writes a row that older gateways cannot read before its feature level is
//! reached.

use dulse_catalog::FeatureLevel;
use dulse_s3_store::{
    auth::{accounts, admission, entities, managed_policies, providers},
    metadata::{
        access::identity::IdentityKind,
        events::{
            kind::Dialect,
            listeners,
            rules::Rule,
            subscriptions,
            targets::{self, TargetEndpoint, TargetSettings},
        },
    },
};

use crate::simulation::{
    requests::BUCKET,
    scheduler::{Simulation, finish},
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

#[test]
fn identities_and_the_policies_that_refer_to_them_wait_for_feature_level_4() {
    let cluster = Simulation::new(0);
    let store = &cluster.gateways[0].storage.store;
    let statement = |rest: &str| {
        format!(r#"{{"Version":"2012-10-17","Statement":{{"Effect":"Allow",{rest}}}}}"#)
    };
    let inline = |rest: &str| {
        finish(entities::put_policy(store, (IdentityKind::User, "bob"), "p", &statement(rest)))
    };
    let of_role = statement(
        r#""Principal":{"AWS":"arn:aws:iam::1:role/a"},"Action":"s3:*","Resource":"arn:aws:s3:::b""#,
    );
    let attempts = || {
        [
            finish(entities::create_group(store, "staff", &entities::blank(store))),
            finish(entities::attach(store, (IdentityKind::User, "bob"), "readwrite")),
            finish(entities::set_disabled(store, IdentityKind::User, "bob", true)),
            finish(managed_policies::put(
                store,
                "p",
                &statement(r#""Action":"*","Resource":"*""#),
                None,
            )),
            finish(providers::create(store, &providers::draft(store, "https://id.example"))),
            finish(admission::for_bucket(store, &of_role, "b")).map(drop),
            inline(r#""Action":"iam:CreateRole","Resource":"*""#),
            inline(r#""Action":"*","Resource":"arn:aws:iam::1:group/a""#),
            inline(r#""Action":"*","Resource":"arn:aws:s3:::b/${jwt:sub}""#),
        ]
    };
    cluster.world().feature_level = FeatureLevel::CONVERGENCE;
    finish(accounts::create_user(store, "bob", &entities::blank(store))).unwrap();
    inline(r#""Action":["iam:*","s3:*"],"Resource":"arn:aws:iam::*:*""#).unwrap();
    let before = cluster.world().catalog.snapshot();
    assert!(!before.contains_key("I"));
    for attempt in attempts() {
        assert!(attempt.unwrap_err().to_string().contains("finalize-upgrade"));
    }
    assert_eq!(cluster.world().catalog.snapshot(), before);
    cluster.world().feature_level = FeatureLevel::IDENTITIES;
    assert_eq!(attempts(), [const { Ok(()) }; 9]);
}
