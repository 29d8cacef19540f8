//! The S3 root key from the environment.

use serde_json::json;

use crate::{
    harness::{Server, ServerBuilder},
    s3_client::Caller,
};

pub(super) fn caller(server: &Server, access_key: &str, secret_key: &str) -> Caller {
    Caller::new(server, &json!({"access_key": access_key, "secret_key": secret_key}))
}

fn as_minio() -> ServerBuilder {
    Server::builder().env("MINIO_ROOT_USER", "minio").env("MINIO_ROOT_PASSWORD", "password1")
}

#[test]
fn minio_variables_give_a_key_with_full_permissions() {
    let server = as_minio().start();
    caller(&server, "minio", "password1").put("/photos", Vec::new());
    assert_eq!(caller(&server, "minio", "wrong").get("/").status, 403);
    assert!(!(server.stdout() + &server.stderr()).contains("password1"));
}

#[test]
fn our_own_variables_override_minios() {
    let server = as_minio()
        .env("DULSE_S3_ACCESS_KEY", "own\r")
        .env("DULSE_S3_SECRET_KEY", "secret\r")
        .start();
    assert_eq!(caller(&server, "own", "secret").get("/").status, 200);
    assert_eq!(caller(&server, "minio", "password1").get("/").status, 403);
}

#[test]
fn half_a_key_is_refused_by_the_name_of_the_other_half() {
    for (given, missing) in [
        ("DULSE_S3_ACCESS_KEY", "DULSE_S3_SECRET_KEY"),
        ("DULSE_S3_SECRET_KEY", "DULSE_S3_ACCESS_KEY"),
        ("MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"),
    ] {
        let output = Server::builder().env(given, "value").run_to_exit();
        assert_eq!(output.status.code(), Some(2), "{given}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(missing), "{output:?}");
    }
}
