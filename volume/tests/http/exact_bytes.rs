//! Whatever the form or manifest, the upload is refused or a GET returns exactly the file's bytes.

use proptest::{prelude::*, test_runner::TestRunner};
use reqwest::Method;
use tokio::{runtime::Handle, task::block_in_place};

use crate::{
    generated::{BOUNDARY, Form, Manifest, chunk_fid},
    harness::{Answer, Server},
};

const FID: &str = "/3,01637037d6";

/// Each case waits for several syncs, so there are few by default.
fn for_any<S: Strategy>(cases: &S, test: impl AsyncFn(S::Value)) {
    let mut config = ProptestConfig { failure_persistence: None, ..ProptestConfig::default() };
    config.cases = config.cases.div_ceil(2);
    let outcome = TestRunner::new(config).run(cases, |case| {
        block_in_place(|| Handle::current().block_on(test(case)));
        Ok(())
    });
    outcome.unwrap_or_else(|error| panic!("{error}"));
}

/// Whether the upload was acknowledged. Leaves nothing under the fid.
async fn check(server: &Server, upload: Answer, file: &[u8], is_valid: bool) -> bool {
    let read = server.get(FID).await;
    let deleted = server.delete(FID).await;
    if upload.status != 201 {
        assert!(upload.status == 400 && !is_valid, "{}", upload.text());
        assert!(read.is_absent());
        return false;
    }
    assert_eq!((read.status.as_u16(), read.body.as_slice()), (200, file));
    assert_eq!(deleted.status, 202);
    true
}

#[tokio::test(flavor = "multi_thread")]
async fn any_form_is_refused_or_read_back_exactly() {
    let server = Server::start().await;
    for_any(&Form::arbitrary(), async |form| {
        let kind = format!("multipart/form-data; boundary={BOUNDARY}");
        let request = server.request(Method::POST, FID).header("content-type", kind);
        let upload = server.send(request.body(form.body)).await;
        check(&server, upload, &form.file, form.is_valid).await;
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn any_manifest_is_refused_or_read_back_exactly_and_deleted_with_its_chunks() {
    let server = Server::start().await;
    for_any(&Manifest::arbitrary(), async |Manifest { json, chunks, is_valid }| {
        let paths: Vec<_> = (0..chunks.len()).map(|at| format!("/{}", chunk_fid(at))).collect();
        for (path, data) in paths.iter().zip(&chunks) {
            assert!(server.put(path, data).await.status.is_success());
        }
        let upload = server.put(&format!("{FID}?cm=true"), &json).await;
        let was_stored = check(&server, upload, &chunks.concat(), is_valid).await;
        for path in &paths {
            assert_eq!(server.get(path).await.is_absent(), was_stored, "{path}");
        }
    });
}
