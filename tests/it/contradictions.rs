//! Masters whose state contradicts the data on the volume servers.

use std::{path::Path, time::Duration};

use crate::{
    harness::{Role, Server, eventually},
    http::get,
    needles::Needles,
};

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}

#[test]
fn a_restored_master_reports_volumes_that_it_lacks_as_contradictions() {
    let mut master = Server::builder().role(Role::Master).start();
    let _volume = Server::builder().role(Role::Volume).master_of(&master).start();
    assert!(master.terminate().success());
    let backup = tempfile::tempdir().unwrap();
    copy(master.dir(), backup.path());
    master.restart();
    eventually("the server is back", Duration::from_secs(30), || {
        let url = format!("{}/dir/assign", master.master_url());
        (get(&url).status == 200).then_some(())
    });
    Needles::default().put(&master, b"after the backup");
    assert!(master.terminate().success());
    std::fs::remove_dir_all(master.dir()).unwrap();
    copy(backup.path(), master.dir());
    master.restart();

    let status = format!("{}/dir/status", master.master_url());
    let shown = eventually("it is shown", Duration::from_secs(30), || {
        let shown = get(&status).json()["contradictions"].clone();
        shown.as_array().is_some_and(|shown| !shown.is_empty()).then_some(shown)
    });
    assert!(shown[0].as_str().unwrap().contains("which this cluster does not have"), "{shown}");
}
