//! A machine with several disks that `--peers` does not list keeps its volumes and its shards.
//!
//! `tests/fixtures/write_layouts.py` packs it with the three machines that have the masters.

use std::{collections::BTreeSet, fs, path::Path};

use serde::Deserialize;
use serde_json::Value;

use super::{RELEASE, RELEASE_LEVEL};
use crate::{
    compat::release_stores::{Expected, LIMIT, Unpacked, crash, feature_level},
    harness::eventually,
    masters::try_submit,
};

#[derive(Deserialize)]
struct Machine {
    /// The machine's data directories.
    disks: Vec<String>,
}

impl Machine {
    /// Asserts that the release ran the disks as one volume server without a master, and that the
    /// cluster cannot do without any of them.
    fn assert_stored_layout(&self, root: &Path, expected: &Expected) {
        assert_eq!(self.disks.len(), 3);
        let mut ids = BTreeSet::new();
        for dir in self.disks.iter().map(|disk| root.join(disk)) {
            let identity = fs::read(dir.join("dulse.json")).unwrap();
            let identity: Value = serde_json::from_slice(&identity).unwrap();
            let id = identity["server"].as_str().unwrap().to_owned();
            let names: Vec<_> =
                fs::read_dir(&dir).unwrap().map(|it| it.unwrap().file_name()).collect();
            let has_file = |end: &str| names.iter().any(|it| it.to_string_lossy().ends_with(end));
            assert!(!has_file("master") && !has_file("disks.json"), "{names:?}");
            let has_only_replica = expected.volumes.iter().any(|(volume, placement)| {
                placement.replicas == [id.as_str()] && has_file(&format!("_{volume}.dat"))
            });
            assert!(has_only_replica, "{names:?}");
            ids.insert(id);
        }
        assert_eq!(ids.len(), 1, "{ids:?}");
        let id = ids.first().unwrap();
        let placements = || expected.volumes.values();
        assert!(placements().any(|it| it.shards.contains(id)));
        assert!(
            placements()
                .any(|it| it.replication != "000" && it.code.is_none() && it.replicas.contains(id))
        );
    }
}

#[test]
#[cfg_attr(target_os = "macos", ignore = "needs loopback addresses other than 127.0.0.1")]
fn a_machine_with_several_disks_and_no_master_opens_whole() {
    let unpacked = Unpacked::new(RELEASE, "no-master");
    let mut expected: Expected = unpacked.expected();
    let machine: Machine = unpacked.expected();
    machine.assert_stored_layout(unpacked.path(), &expected);

    let servers = unpacked.start(&expected.commands);
    expected.verify(&servers[0]);
    assert!(servers[3].stderr().contains("belong to one volume server"));
    assert_eq!(feature_level(&servers[0]), RELEASE_LEVEL);
    unpacked.finalize(&servers[0]);
    let upload = || try_submit(&servers[0].master_url(), "upgraded").ok();
    let fid = eventually("an upload", LIMIT, upload);
    assert_eq!(expected.files.insert(fid, Some("upgraded".to_owned())), None, "a fid is reused");

    let servers = crash(servers);
    expected.verify(&servers[0]);
    expected.verify_objects(&servers[3]);
    assert!(machine.disks.iter().all(|disk| !unpacked.path().join(disk).join("master").exists()));
}
