//! The stored forms of a policy claim, of its session, and of what variables have created.

use std::collections::BTreeMap;

use dulse_s3::backup::restore_phase;
use dulse_s3_store::{
    auth::role_sessions::RoleClaims,
    metadata::{
        access::{from_variables::FromVariables, identity::Provider},
        codec::{self, RowValue},
        keys::Table,
    },
};

fn assert_kept<T: RowValue>(fixture: &BTreeMap<String, String>, key: &str) {
    let value: T = codec::decode(key, &fixture[key]).unwrap();
    assert_eq!(*codec::encode(&value).unwrap(), fixture[key]);
    assert!(restore_phase(key).is_some(), "a restore skips {key}");
}

#[test]
fn the_rows_and_the_session_token_keep_their_format() {
    let fixture =
        serde_json::from_str(include_str!("../../fixtures/s3-provisioning-1.json")).unwrap();
    assert_kept::<FromVariables>(&fixture, &Table::FromVariables.prefix());
    assert_kept::<Provider>(&fixture, &Table::Providers.key("id.example"));
    let session: RoleClaims = serde_json::from_str(&fixture["session"]).unwrap();
    assert_eq!(serde_json::to_string(&session).unwrap(), fixture["session"]);
}
