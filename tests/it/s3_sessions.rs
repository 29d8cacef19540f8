//! Temporary credentials on a real clock. `dulse-s3` tests what they may do.

use std::time::Duration;

use crate::{
    harness::eventually,
    s3_client::{Caller, element},
    s3_protocol::store::{Store, refused},
};

const LIMIT: Duration = Duration::from_secs(30);

/// A GET of the object that is valid for ten minutes, signed by a new session of this length.
fn presigned_by_session(store: &mut Store, duration_secs: u32) -> String {
    let form = format!(
        "Action=AssumeRole&Version=2011-06-15&RoleSessionName=test&DurationSeconds={duration_secs}\
         &RoleArn=arn:aws:iam::000000000000:role/any"
    );
    let headers = [("content-type", "application/x-www-form-urlencoded")];
    let issued = store.ok("POST /", &headers, &form).text();
    let session = Caller {
        access_key: element(&issued, "AccessKeyId"),
        secret_key: element(&issued, "SecretAccessKey"),
        ..store.caller.clone()
    };
    let token = element(&issued, "SessionToken");
    let root = std::mem::replace(&mut store.caller, session);
    let request = store.presign("GET /bucket/a", &[("X-Amz-Security-Token", &token)]);
    store.caller = root;
    request
}

#[test]
fn a_presigned_url_expires_with_the_session_that_signed_it() {
    let mut store = Store::start();
    store.ok("PUT /bucket/a", &[], "text");
    let lasting = presigned_by_session(&mut store, 900);
    let expiring = presigned_by_session(&mut store, 1);
    let response = eventually("the session expires", LIMIT, || {
        Some(store.unsigned(&expiring, &[], "")).filter(|response| response.status != 200)
    });
    refused(response, 400, "ExpiredToken");
    assert_eq!(store.unsigned(&lasting, &[], "").text(), "text");
}
