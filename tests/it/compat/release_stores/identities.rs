//! The identities of `tests/fixtures/identities.py` are unchanged, and their roles can be assumed. The
//! recorded S3 exchanges cover the permissions of users and groups.

use std::collections::BTreeMap;

use reqwest::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Unpacked, assert_same_rows};
use crate::{
    harness::Server,
    http::{Answer, send},
    s3_client::{Caller, element},
};

const FORM: [(&str, &str); 1] = [("content-type", "application/x-www-form-urlencoded")];
/// The group `viewers` is allowed the first, denied the second, and has no statement on the third.
const OBJECTS: [&str; 3] =
    ["/photos/replicated/sse-s3", "/photos/replicated/sse-kms", "/encrypted/coded"];

#[derive(Deserialize)]
pub struct Identities {
    /// The lines of `dulse s3 KIND list --json`, by kind.
    #[serde(rename = "identities")]
    listings: BTreeMap<String, Vec<Value>>,
    /// A token from the stored provider, whose claims map to the group `viewers`.
    identity_token: String,
    /// A token from that provider whose claims name the policy `read-photos`. Present since level
    /// 5.
    policy_token: Option<String>,
    /// The credentials, by user.
    keys: BTreeMap<String, Value>,
}

impl Identities {
    pub fn verify(&self, unpacked: &Unpacked, server: &Server) {
        for (kind, stored) in &self.listings {
            let list = ["s3", kind, "list", "--json"];
            assert_same_rows(&unpacked.json_lines(&server.master_address(), &list), stored);
        }

        let assume_as = |user: &str| {
            let form = sts_form("AssumeRole", "auditor");
            Caller::new(server, &self.keys[user]).send(Method::POST, "/", &FORM, form.into())
        };
        assert_eq!(read_statuses(server, &assume_as("member")), [200; 3]);
        assert_eq!(assume_as("app").status, 403);

        let sign_in_to = |role: &str, token: &str| {
            let form = sts_form("AssumeRoleWithWebIdentity", role);
            let form = format!("{form}&WebIdentityToken={token}");
            send(Method::POST, &server.s3_url(), &FORM, form.into())
        };
        let staff = sign_in_to("staff", &self.identity_token);
        assert_eq!(read_statuses(server, &staff), [200, 403, 403]);
        assert_eq!(sign_in_to("auditor", &self.identity_token).status, 403);
        if let Some(token) = &self.policy_token {
            assert_eq!(read_statuses(server, &sign_in_to("by-claim", token)), [200, 200, 403]);
        }
    }
}

fn sts_form(action: &str, role: &str) -> String {
    let arn = format!("arn:aws:iam::000000000000:role/{role}");
    format!("Action={action}&Version=2011-06-15&RoleSessionName=test&RoleArn={arn}")
}

/// Reads [`OBJECTS`] with the credentials of an STS response.
fn read_statuses(server: &Server, session: &Answer) -> [u16; 3] {
    let [access_key, secret_key, token] = ["AccessKeyId", "SecretAccessKey", "SessionToken"]
        .map(|name| element(&session.text(), name));
    let caller = Caller::new(server, &json!({"access_key": access_key, "secret_key": secret_key}));
    let headers = [("x-amz-security-token", &*token)];
    OBJECTS.map(|object| caller.send(Method::GET, object, &headers, Vec::new()).status)
}
