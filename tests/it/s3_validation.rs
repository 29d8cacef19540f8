//! S3 requests that must be refused or read exactly, because a misreading destroys data.

use reqwest::Method;

use crate::{
    harness::Server,
    s3_client::{Caller, elements},
};

#[test]
fn an_unknown_subresource_never_reaches_the_plain_verb() {
    let server = Server::builder().start();
    let caller = Caller::of(&server);
    caller.put("/bucket", Vec::new());
    caller.put("/empty", Vec::new());
    caller.put("/bucket/a?x-id=PutObject", b"kept".to_vec());
    for (method, target) in [
        (Method::PUT, "/bucket/a?annotation&annotationName=n"),
        (Method::PUT, "/bucket/a?renameObject"),
        (Method::PUT, "/bucket/a?encryption"),
        (Method::PUT, "/bucket/a?not-invented-yet"),
        (Method::PUT, "/bucket/a?partNumber=1"),
        (Method::PUT, "/bucket/a?uploadId=1"),
        (Method::PUT, "/new?abac"),
        (Method::GET, "/bucket/a?annotation"),
        (Method::DELETE, "/bucket/a?annotation&annotationName=n"),
        (Method::DELETE, "/bucket/a?retention"),
        (Method::DELETE, "/bucket/a?versionid=0123456789abcdef"),
        (Method::DELETE, "/empty?metadataConfiguration"),
        (Method::DELETE, "/empty?versioning"),
    ] {
        let answer = caller.send(method.clone(), target, &[], Vec::new());
        assert_eq!(answer.status, 501, "{method} {target}");
    }
    assert_eq!(caller.get("/bucket/a?1700000000").body, b"kept");
    assert_eq!(elements(&caller.get("/").text(), "Name"), ["bucket", "empty"]);
}

#[test]
fn cdata_in_a_key_to_delete_is_part_of_the_key() {
    let server = Server::builder().start();
    let caller = Caller::of(&server);
    for target in ["/bucket", "/bucket/a", "/bucket/ab", "/bucket/ac"] {
        caller.put(target, Vec::new());
    }
    let delete = "<Delete><Object><Key>a<![CDATA[b]]></Key></Object></Delete>";
    assert_eq!(caller.send(Method::POST, "/bucket?delete", &[], delete.into()).status, 200);
    assert_eq!(elements(&caller.get("/bucket").text(), "Key"), ["a", "ac"]);
}

#[test]
fn a_server_with_an_empty_secret_key_refuses_to_start() {
    for content in ["", " \n", "\u{feff}\r\n"] {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, content).unwrap();
        let secret = format!("--s3-secret-key-file={}", file.path().display());
        let output = Server::builder().flag("--s3-access-key=admin").flag(secret).run_to_exit();
        let message = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{message}");
        assert!(message.contains("is empty"), "{message}");
    }
}
