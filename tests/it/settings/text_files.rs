//! Configuration, key and secret files as Windows saves them.

use std::fs;

use dulse_shared::{
    clock::Clock,
    id::Fid,
    net::{cluster_secret::ClusterSecret, token::TokenKeys},
};
use reqwest::Method;

use super::root_key::caller;
use crate::{harness::Server, http::send, needles::assign};

#[test]
fn byte_order_marks_and_line_ends_change_no_setting_or_key() {
    let encodings: [fn(String) -> Vec<u8>; 2] =
        [String::into_bytes, |text| text.encode_utf16().flat_map(u16::to_le_bytes).collect()];
    for encode in encodings {
        let dir = tempfile::tempdir().unwrap();
        let save = |name: &str, text: &str| {
            let path = dir.path().join(name);
            fs::write(&path, encode(format!("\u{feff}{}", text.replace('\n', "\r\n")))).unwrap();
            path.display().to_string()
        };
        let secret = ClusterSecret::generate().unwrap();
        let config = format!(
            "cluster-secret-file = '{}'\njwt-signing-key-file = '{}'\n",
            save("cluster", &secret.to_text()),
            save("jwt", "signing key\n")
        );
        let server = Server::builder()
            .env("DULSE_CONFIG", &save("config", &config))
            .env("MINIO_ROOT_USER", "root")
            .env("MINIO_ROOT_PASSWORD_FILE", &save("s3", "secret\n"))
            .start();
        assert!(server.stderr().contains(&secret.fingerprint()));
        assert_eq!(caller(&server, "root", "secret").get("/").status, 200);
        let file = assign(&server);
        let key = TokenKeys::new(Some("signing key"), None).write.unwrap();
        let token = key.sign(file.fid.parse::<Fid>().unwrap(), Clock::System.wall_secs());
        let put = |token: &str| {
            send(Method::PUT, &format!("{}?jwt={token}", file.url), &[], vec![1]).status
        };
        assert_eq!((put("wrong"), put(&token)), (401, 201));
    }
}
