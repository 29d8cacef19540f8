//! The needles that the release compressed are served as they were uploaded, also after a restore
//! of its backup of format 7.

use std::fs;

use reqwest::Method;
use serde::Deserialize;

use super::RELEASE;
use crate::{
    compat::release_stores::{Expected, Unpacked, mirror::mirror_manifest},
    http::{get, send},
};

/// The pair that marks a needle as compressed.
const GZIP_PAIR: &[u8] = b"dulse:gzip";

#[derive(Deserialize)]
struct Compressed {
    /// Files of three blocks, one in a coded volume and one in a replicated volume.
    compressed_fids: [String; 2],
}

#[test]
fn a_backup_of_format_7_restores_its_compressed_files() {
    let unpacked = Unpacked::new(RELEASE, "several-disks");
    let expected: Expected = unpacked.expected();
    let Compressed { compressed_fids } = unpacked.expected();
    assert_eq!(mirror_manifest(&unpacked)["format"], 7);
    unpacked.succeed("", &["backup", "verify", "mirror"]);

    let server = unpacked.new_server().start();
    let restore = ["backup", "restore-cluster", "mirror", "--replication=000"];
    unpacked.succeed(&server.master_address(), &restore);
    expected.verify_data(&server);

    for (fid, collection) in compressed_fids.iter().zip(["coded", "replicated"]) {
        let volume = fid.split_once(',').unwrap().0;
        let stored = fs::read(server.dir().join(format!("{collection}_{volume}.dat"))).unwrap();
        assert!(stored.windows(GZIP_PAIR.len()).any(|bytes| bytes == GZIP_PAIR), "{fid}");

        let url = get(&format!("{}/{fid}", server.master_url())).header("location").unwrap();
        let across_blocks = send(Method::GET, &url, &[("range", "bytes=65530-65549")], Vec::new());
        assert_eq!(across_blocks.text(), expected.files[fid].as_ref().unwrap()[65_530..65_550]);
    }
}
