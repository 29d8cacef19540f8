//! Upgrades a store of 26a5cf9d or a later release, whose mirror has increments of the catalog.

use std::fs;

use serde_json::Value;

use super::{
    Unpacked,
    identities::Identities,
    upgrade::{WRITES, verify_upgrade},
};
use crate::backup::commands::give_up_history;

/// The upgrade includes a round of the mirror, which is promoted afterwards.
pub fn verify_upgrade_with_mirror(unpacked: &Unpacked) {
    let identities: Identities = unpacked.expected();
    let before = mirror_manifest(unpacked)["backup"].take();
    let mirrored = verify_upgrade(unpacked, |server| identities.verify(unpacked, server));

    let after = mirror_manifest(unpacked)["backup"].take();
    assert_ne!(after["increments"]["catalog"], before["increments"]["catalog"]);
    assert_eq!(after["catalog"]["file"], before["catalog"]["file"], "the catalog was copied anew");
    give_up_history(&unpacked.path().join("mirror"));
    let promoted = unpacked.new_server().dir(unpacked.path().join("mirror")).start();
    mirrored.verify_data(&promoted);
    mirrored.verify_writes(&promoted, &WRITES);
}

pub fn mirror_manifest(unpacked: &Unpacked) -> Value {
    serde_json::from_slice(&fs::read(unpacked.path().join("mirror/backup.json")).unwrap()).unwrap()
}
