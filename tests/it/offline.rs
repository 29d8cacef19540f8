//! `dulse check`, `dulse export` and `dulse import-ec` on the directories of real servers.

use std::{fs, os::unix::fs::MetadataExt, path::Path};

use dulse_volume::engine::log::sidecar::{Found, Sidecar};
use serde_json::Value;

use crate::{
    harness::{Server, dulse, run},
    needles::stopped_server,
};

fn with_extension(dir: &Path, extension: &str) -> Vec<std::path::PathBuf> {
    let entries = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    entries.filter(|path| path.extension().is_some_and(|has| has == extension)).collect()
}

#[test]
fn check_finds_missing_indexes_and_the_next_start_rebuilds_them() {
    let (mut server, needles) = stopped_server();
    let dir = server.dir().to_owned();
    let sound = run(dulse().arg("check").arg(&dir));
    let stdout = String::from_utf8_lossy(&sound.stdout).into_owned();
    assert_eq!(sound.status.code(), Some(0), "{stdout}");
    assert!(stdout.ends_with("3 live needles: no errors\n"), "{stdout}");
    for idx in with_extension(&dir, "idx") {
        fs::remove_file(idx).unwrap();
    }
    let found = run(dulse().args(["check", "--json"]).arg(&dir));
    assert_eq!(found.status.code(), Some(1));
    let report: Value = serde_json::from_slice(&found.stdout).unwrap();
    assert_eq!(report["sound"], false);
    let code = &report["directories"][0]["volumes"][0]["findings"][0]["code"];
    assert_eq!(code, "checkpoint");
    assert_eq!(with_extension(&dir, "idx").len(), 0, "nothing was written");
    server.restart();
    needles.assert_kept(&server);
    assert!(server.terminate().success());
    assert_eq!(run(dulse().arg("check").arg(&dir)).status.code(), Some(0));
}

#[test]
fn repair_rebuilds_indexes_cuts_torn_tails_and_removes_temporary_files() {
    let (mut server, needles) = stopped_server();
    let dir = server.dir().to_owned();
    for dat in with_extension(&dir, "dat") {
        fs::remove_file(dat.with_extension("idx")).unwrap();
        fs::write(dat.with_extension("cpd"), "half a compaction").unwrap();
        fs::write(&dat, [fs::read(&dat).unwrap(), b"torn".to_vec()].concat()).unwrap();
    }
    let output = run(dulse().args(["check", "--repair", "--json"]).arg(&dir));
    assert!(output.status.success(), "{output:?}");
    let report = &serde_json::from_slice::<Value>(&output.stdout).unwrap()["directories"][0];
    assert!(report["repaired"].to_string().contains(".cpd"), "{report}");
    assert!(report["volumes"][0]["repaired"].to_string().contains("torn"), "{report}");
    assert_eq!(fs::read(&with_extension(&dir.join("trash"), "torn")[0]).unwrap(), b"torn");
    assert!(run(dulse().arg("check").arg(&dir)).status.success());
    server.restart();
    needles.assert_kept(&server);
    assert_eq!(run(dulse().args(["check", "--repair"]).arg(&dir)).status.code(), Some(1));
}

#[test]
fn repair_replaces_a_wrong_index_that_a_checkpoint_covers() {
    let (mut server, needles) = stopped_server();
    let dir = server.dir().to_owned();
    let indexes = with_extension(&dir, "idx").into_iter();
    let idx = indexes.max_by_key(|idx| idx.metadata().unwrap().len()).unwrap();
    let mut rows = fs::read(&idx).unwrap();
    rows[1] ^= 1;
    fs::write(&idx, &rows).unwrap();
    let path = idx.with_extension("dulse");
    let Found::Sidecar(mut sidecar) = Sidecar::decode(&fs::read(&path).unwrap()) else {
        panic!("no sidecar")
    };
    sidecar.file.checkpoint.idx_crc32c = crc32c::crc32c(&rows);
    fs::write(path, sidecar.encode().unwrap()).unwrap();
    assert_eq!(run(dulse().arg("check").arg(&dir)).status.code(), Some(1));
    let output = run(dulse().args(["check", "--repair"]).arg(&dir));
    assert!(output.status.success(), "{output:?}");
    server.restart();
    needles.assert_kept(&server);
}

#[test]
fn repair_leaves_a_volume_with_lost_records_alone() {
    let (server, _) = stopped_server();
    let volumes = with_extension(server.dir(), "dat").into_iter();
    let dat = volumes.max_by_key(|dat| dat.metadata().unwrap().len()).unwrap();
    fs::write(&dat, &fs::read(&dat).unwrap()[..20]).unwrap();
    let files = || ["dat", "idx", "dulse"].map(|kind| fs::read(dat.with_extension(kind)).unwrap());
    let before = files();
    assert_eq!(run(dulse().args(["check", "--repair"]).arg(server.dir())).status.code(), Some(1));
    assert_eq!(files(), before);
}

#[test]
fn repair_keeps_what_remains_of_an_incomplete_foreign_volume() {
    let (server, _) = stopped_server();
    let volumes = with_extension(server.dir(), "dat").into_iter();
    let dat = volumes.max_by_key(|dat| dat.metadata().unwrap().len()).unwrap();
    let [data, index] = ["dat", "idx"].map(|kind| fs::read(dat.with_extension(kind)).unwrap());
    for files in
        [[("1.dat", &data[..8]), ("1.idx", &index)], [("1.cpd", &data[..]), ("1.cpx", &index)]]
    {
        let dir = tempfile::tempdir().unwrap();
        files.iter().for_each(|(name, bytes)| fs::write(dir.path().join(name), bytes).unwrap());
        assert_eq!(run(dulse().args(["check", "--repair"]).arg(dir.path())).status.code(), Some(1));
        assert!(
            files.iter().all(|(name, bytes)| fs::read(dir.path().join(name)).unwrap() == *bytes)
        );
    }
}

#[test]
fn a_directory_in_use_or_missing_is_refused_and_none_is_wrong_usage() {
    let server = Server::builder().start();
    for command in ["check", "export"] {
        let out = server.dir().join("out");
        let mut refused = dulse();
        refused.arg(command).arg(server.dir());
        if command == "export" {
            refused.arg("--to").arg(&out);
        }
        let output = run(&mut refused);
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(1), "{stderr}");
        assert!(stderr.contains("in use by another dulse process"), "{stderr}");
        assert!(stderr.contains("stop it first") && !stderr.contains("--dir"), "{stderr}");
        assert!(!out.exists());
    }
    assert_eq!(run(dulse().arg("check")).status.code(), Some(2));
    assert_eq!(run(dulse().args(["export", "somewhere"])).status.code(), Some(2));
}

#[test]
fn check_and_export_refuse_a_path_that_is_not_a_data_directory() {
    let scratch = tempfile::tempdir().unwrap();
    let empty = scratch.path().join("empty");
    let file = scratch.path().join("file");
    fs::create_dir(&empty).unwrap();
    fs::write(&file, "").unwrap();
    let out = scratch.path().join("out");
    for (path, said) in [
        (empty, "contains no volumes and no dulse.json: check that"),
        (file, "is not a directory"),
        (scratch.path().join("nowhere"), "does not exist"),
    ] {
        for command in [
            dulse().arg("check").arg(&path),
            dulse().arg("export").arg(&path).arg("--to").arg(&out),
        ] {
            let output = run(command);
            let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
            assert_eq!(output.status.code(), Some(1), "{stderr}");
            let names_it = stderr.contains(&path.display().to_string());
            assert!(stderr.contains(said) && names_it, "{stderr}");
        }
    }
    assert!(!out.exists());
}

#[test]
fn what_was_stored_is_exported_and_damage_is_named() {
    let (server, needles) = stopped_server();
    let scratch = tempfile::tempdir().unwrap();
    let out = scratch.path().join("out");
    let exported = run(dulse().arg("export").arg(server.dir()).arg("--to").arg(&out));
    assert_eq!(exported.status.code(), Some(0), "{exported:?}");
    let files = |out: &Path| {
        let volumes = fs::read_dir(out).unwrap().map(|entry| entry.unwrap().path());
        let mut contents: Vec<Vec<u8>> = volumes
            .flat_map(|volume| fs::read_dir(volume).unwrap())
            .map(|entry| fs::read(entry.unwrap().path()).unwrap())
            .collect();
        contents.sort();
        contents
    };
    assert_eq!(files(&out), [b"one".to_vec(), b"three".to_vec(), b"two".to_vec()]);
    let volume = fs::read_dir(&out).unwrap().next().unwrap().unwrap().path();
    let file = fs::read_dir(&volume).unwrap().next().unwrap().unwrap().path();
    for path in [&out, &volume, &file] {
        assert_eq!(fs::metadata(path).unwrap().mode() & 0o027, 0, "others can use {path:?}");
    }
    let again = run(dulse().arg("export").arg(server.dir()).arg("--to").arg(&out));
    assert_eq!(again.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&again.stderr).contains("is not empty"));
    let dat = with_extension(server.dir(), "dat")
        .into_iter()
        .find(|dat| fs::metadata(dat).unwrap().len() > 8)
        .unwrap();
    let mut bytes = fs::read(&dat).unwrap();
    bytes[8 + 16 + 4] ^= 1;
    fs::write(&dat, bytes).unwrap();
    let partial = scratch.path().join("partial");
    let damaged = run(dulse().arg("export").arg(server.dir()).arg("--to").arg(&partial));
    assert_eq!(damaged.status.code(), Some(1));
    assert!(
        String::from_utf8_lossy(&damaged.stderr).contains("cannot export needle"),
        "{damaged:?}"
    );
    assert!(files(&partial).len() < 3);
    drop(needles);
}

/// In a 1+1 code, both shards are the volume file itself, padded to whole blocks.
#[test]
fn an_erasure_coded_volume_is_pointed_out_and_imported_from_its_parity_shard() {
    let (server, _needles) = stopped_server();
    let scratch = tempfile::tempdir().unwrap();
    let shards = scratch.path().join("shards");
    let out = scratch.path().join("out");
    fs::create_dir(&shards).unwrap();
    let dats = with_extension(server.dir(), "dat").into_iter();
    let dat = dats.max_by_key(|dat| fs::metadata(dat).unwrap().len()).unwrap();
    let original = fs::read(&dat).unwrap();
    let idx = fs::read(dat.with_extension("idx")).unwrap();
    let mut rows: Vec<&[u8]> = idx.chunks(16).collect();
    rows.sort_unstable();
    let mut shard = original.clone();
    shard.resize(1 << 20, 0);
    let vif = br#"{"ecShardConfig": {"dataShards": 1, "parityShards": 1}}"#;
    fs::write(shards.join("7.ecx"), rows.concat()).unwrap();
    fs::write(shards.join("7.vif"), vif).unwrap();

    let stderr =
        |output: &std::process::Output| String::from_utf8_lossy(&output.stderr).into_owned();
    let checked = run(dulse().arg("check").arg(&shards));
    assert!(stderr(&checked).contains("`dulse import-ec`"), "{checked:?}");
    let import = || run(dulse().arg("import-ec").arg(&shards).arg("--to").arg(&out));
    let refused = import();
    assert_eq!(refused.status.code(), Some(1));
    assert!(stderr(&refused).contains("volume 7: not imported: too few shards"), "{refused:?}");

    fs::write(shards.join("7.ec01"), shard).unwrap();
    for words in ["volume 7: imported", "volume 7: already imported"] {
        let imported = import();
        assert_eq!(imported.status.code(), Some(0), "{imported:?}");
        assert!(String::from_utf8_lossy(&imported.stdout).contains(words), "{imported:?}");
        assert_eq!(fs::read(out.join("7.dat")).unwrap()[8..], original[8..]);
    }
}
