//! The Raft log of every fixture replays to the state that is recorded for it. Masters of different
//! releases apply the same entries, so a changed rule of replay would make them diverge in silence.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use crate::raft::{
    bootstrap::open_database, persistence::database::DATABASE_FILE, recovery::survivor::replay,
};

fn files_in(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files_in(&path) } else { vec![path] }).collect()
}

/// The level, the number of volumes and the checksum of the state that a master's log replays to.
fn describe(dir: &Path) -> String {
    let (_, contents) = open_database(dir).unwrap();
    let (_, state) = replay(&contents);
    let json = serde_json::to_vec(&(&state.cluster, &state.desired)).unwrap();
    let level = state.cluster.feature_level;
    let volumes = state.cluster.volumes.len();
    format!("level {level}, {volumes} volumes, CRC-32C {:08x}", crc32c::crc32c(&json))
}

#[test]
#[ignore = "scenario"]
fn scenario_every_fixture_replays_to_its_recorded_state() {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures");
    let mut found = BTreeMap::new();
    for archive in files_in(&fixtures).iter().filter(|it| it.to_string_lossy().ends_with(".tar.gz"))
    {
        let scratch = tempfile::tempdir().unwrap();
        let tar = Command::new("tar").arg("-xzf").arg(archive).current_dir(&scratch).status();
        assert!(tar.unwrap().success(), "{archive:?}");
        for database in files_in(scratch.path()).iter().filter(|it| it.ends_with(DATABASE_FILE)) {
            let dir = database.parent().unwrap();
            let name = archive.strip_prefix(&fixtures).unwrap();
            found.insert(name.join(dir.strip_prefix(&scratch).unwrap()), describe(dir));
        }
    }
    let recorded = fs::read(fixtures.join("replayed-states.json")).unwrap();
    let recorded: BTreeMap<PathBuf, String> = serde_json::from_slice(&recorded).unwrap();
    assert!(found == recorded, "found:\n{}", serde_json::to_string_pretty(&found).unwrap());
}
