//! A machine with several disks that `--peers` does not list keeps its volumes and its shards.
//!
//! `tests/fixtures/write_layouts.py` packs it with the three machines that have the masters.

use std::{collections::BTreeSet, fs, path::Path};

use serde::Deserialize;
use serde_json::Value;

use super::{Expected, LIMIT, LOWEST_LEVEL, Unpacked, crash, feature_level};
use crate::{harness::eventually, masters::try_submit};

#[derive(Deserialize)]
struct Machine {
    /// The machine's data directories.
    disks: Vec<String>,
}

impl Machine {
    /// Asserts that the release ran the disks as `volume_servers` without a master, and that the
    /// cluster cannot do without any of them.
    fn assert_stored_layout(&self, root: &Path, expected: &Expected, volume_servers: usize) {
        assert_eq!(self.disks.len(), 3);
        let mut ids = BTreeSet::new();
        for dir in self.disks.iter().map(|disk| root.join(disk)) {
            let identity = fs::read(dir.join("dulse.json")).unwrap();
            let identity: Value = serde_json::from_slice(&identity).unwrap();
            let id = identity["server"].as_str().unwrap().to_owned();
            let names: Vec<_> =
                fs::read_dir(&dir).unwrap().map(|it| it.unwrap().file_name()).collect();
            let has_file = |end: &str| names.iter().any(|it| it.to_string_lossy().ends_with(end));
            assert!(!has_file("master"), "{names:?}");
            assert_eq!(has_file("disks.json"), volume_servers > 1, "{names:?}");
            let has_only_replica = expected.volumes.iter().any(|(volume, placement)| {
                placement.replicas == [id.as_str()] && has_file(&format!("_{volume}.dat"))
            });
            assert!(has_only_replica, "{names:?}");
            ids.insert(id);
        }
        assert_eq!(ids.len(), volume_servers, "{ids:?}");
        let is_here = |holders: &[String]| holders.iter().any(|id| ids.contains(id));
        let placements = || expected.volumes.values();
        assert!(placements().any(|it| is_here(&it.shards)));
        assert!(
            placements()
                .any(|it| it.replication != "000" && it.code.is_none() && is_here(&it.replicas))
        );
    }
}

/// `volume_servers` is the number of servers as which the release ran the three disks.
pub fn verify_upgrade(release: &str, volume_servers: usize) {
    let unpacked = Unpacked::new(release, "no-master");
    let mut expected: Expected = unpacked.expected();
    let machine: Machine = unpacked.expected();
    machine.assert_stored_layout(unpacked.path(), &expected, volume_servers);

    let servers = unpacked.start(&expected.commands);
    expected.verify(&servers[0]);
    assert_eq!(servers[3].stderr().contains("belong to one volume server"), volume_servers == 1);
    assert_eq!(feature_level(&servers[0]), LOWEST_LEVEL);
    unpacked.finalize(&servers[0]);
    let upload = || try_submit(&servers[0].master_url(), "upgraded").ok();
    let fid = eventually("an upload", LIMIT, upload);
    assert_eq!(expected.files.insert(fid, Some("upgraded".to_owned())), None, "a fid is reused");

    let servers = crash(servers);
    expected.verify(&servers[0]);
    expected.verify_objects(&servers[3]);
    assert!(machine.disks.iter().all(|disk| !unpacked.path().join(disk).join("master").exists()));
}
