//! Tests that a stored change log in the released format is still read correctly.

use super::{
    run::Copy,
    world::{Rows, World, finish},
};
use crate::changes::Reader;

#[test]
fn a_stored_log_gives_the_changes_since_a_stored_slot() {
    let fixture = include_str!("../../../../tests/fixtures/change-log-1.json");
    let world = World::new(0, None);
    world.restore(&serde_json::from_str(fixture).unwrap());
    let rows = |pairs: &[(&str, &str)]| -> Rows {
        pairs.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect()
    };
    let mut copy = Copy { rows: rows(&[("ob\0deleted", "old")]), position: Some(7) };
    let reader = Reader { catalog: &world.catalog, owner: 1, random: &|| world.token() };
    assert!(finish(copy.update(reader)));
    assert_eq!(copy.rows, rows(&[("+b", "2"), ("ob\0é", "new")]));
}
