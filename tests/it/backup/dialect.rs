//! A store's dialect is recorded at its creation or by its operator, and its backups have it.

use super::{
    commands::{administer, assert_failure, back_up, command, store_cat, succeeds},
    serving::Served,
};
use crate::{
    harness::{Server, run},
    s3_client::Caller,
};

/// Starts a server with the variable that `dulse minio` sets.
fn start_as_minio() -> Server {
    Server::builder().env("DULSE_AS_MINIO", "true").start()
}

#[test]
#[ignore = "scenario"]
fn scenario_a_served_and_a_restored_backup_have_the_dialect_of_their_store() {
    let minio = start_as_minio();
    assert_eq!(store_cat(&minio, b"cat").get("/photos//cat").body, b"cat");
    let of_minio = back_up(&minio);
    assert_eq!(Served::start(of_minio.path(), None).get_object("photos", "/cat").unwrap(), b"cat");
    let restored = Server::builder().start();
    succeeds(&restored, "backup restore-cluster", of_minio.path());
    assert_eq!(Caller::of(&restored).get("/photos//cat").body, b"cat");

    administer(&restored, "s3 dialect aws --yes");
    assert_eq!(Caller::of(&restored).get("/photos//cat").status, 404);
}

#[test]
#[ignore = "scenario"]
fn scenario_an_earlier_store_keeps_its_dialect_until_its_operator_changes_it() {
    let earlier = Server::builder().start();
    store_cat(&earlier, b"cat").put("/photos//dog", b"dog".to_vec());
    let server = start_as_minio();
    succeeds(&server, "backup restore-cluster", back_up(&earlier).path());
    let root = Caller::of(&server);
    assert_eq!(root.get("/photos//cat").status, 404);
    assert_failure(run(&mut command(&server, "s3 dialect minio --yes")), "could reach \"/dog\"");

    root.send(reqwest::Method::DELETE, "/photos//dog", &[], Vec::new());
    let unconfirmed = run(&mut command(&server, "s3 dialect minio"));
    let review = String::from_utf8_lossy(&unconfirmed.stdout).into_owned();
    assert!(review.contains("only to anonymous requests"), "{review}");
    assert_failure(unconfirmed, "nothing was changed: add --yes");
    assert_eq!(administer(&server, "s3 dialect").trim(), "aws");
    administer(&server, "s3 dialect minio --yes");
    assert_eq!(root.get("/photos//cat").body, b"cat");
}
