//! What arrives of an archive, and what is left as it is.

use std::{sync::Arc, time::Duration};

use dulse_catalog::MemoryCatalog;
use dulse_shared::clock::Clock;
use rand::{SeedableRng, rngs::StdRng};
use serde_json::{Value, json};

use super::*;
use crate::{
    access_admin::{AccessAdmin, Question},
    user_import::archive::tests::zip,
};

struct Destination {
    store: Store,
    admin: AccessAdmin,
}

impl Destination {
    fn new() -> Self {
        let catalog = Arc::new(MemoryCatalog::default());
        let random = StdRng::seed_from_u64(1);
        let store =
            Store::new(catalog.clone(), Clock::default(), String::new(), Duration::ZERO, random);
        Self { store, admin: AccessAdmin::new(catalog) }
    }

    async fn import(&self, files: &Value) -> (u64, String) {
        self.import_with(files, IfUserExists::Refuse).await
    }

    async fn import_with(&self, files: &Value, existing: IfUserExists) -> (u64, String) {
        let archive = Archive::parse(&zip(files)).unwrap();
        let mut lines = Vec::new();
        let mut report = |line: String| lines.push(line);
        let failures = copy(&self.store, &archive, "root", existing, &mut report).await.unwrap();
        (failures, lines.join("\n"))
    }

    async fn allows(&self, key: &str, action: &str, target: &str) -> bool {
        let caller = Some(key.to_owned());
        let action = action.to_owned();
        let target = target.to_owned();
        self.admin
            .can_i(&Question { caller, action, target, ..Question::default() })
            .await
            .unwrap()
            .is_allowed
    }
}

fn statement(effect: &str, action: &str, resource: &str) -> Value {
    json!({"Version": "2012-10-17", "Statement": [{"Effect": effect, "Action": [action], "Resource": [format!("arn:aws:s3:::{resource}")]}]})
}

fn files() -> Value {
    let user = json!({"secretKey": "password", "status": "enabled"});
    let account = |parent: &str, policy: Value| json!({"parent": parent, "secretKey": "password", "status": "on", "sessionPolicy": policy, "expiration": "1970-01-01T00:00:00Z"});
    json!({
        "policies": {
            "readwrite": statement("Allow", "s3:*", "*"),
            "readonly": statement("Allow", "s3:GetObject", "public/*"),
            "by-ldap": statement("Deny", "s3:*", "${ldap:username}/*"),
        },
        "users": {"writer": user, "reader": user, "member": user},
        "groups": {"fenced": {"status": "enabled", "members": ["member"]}},
        "user_mappings": {"writer": {"policy": "readwrite,gone"}, "reader": {"policy": "readonly"}, "member": {"policy": "readwrite"}},
        "group_mappings": {"fenced": {"policy": "by-ldap"}},
        "svcaccts": {
            "narrow": account("writer", statement("Allow", "s3:PutObject", "logs/*")),
            "of-member": account("member", Value::Null),
            "of-root": account("root", statement("Allow", "s3:GetObject", "logs/*")),
            "of-ldap": account("uid=a,dc=b", Value::Null),
        },
    })
}

#[tokio::test]
async fn every_key_can_do_what_it_could_and_no_more() {
    let destination = Destination::new();
    let (failures, report) = destination.import(&files()).await;
    assert_eq!(failures, 4, "{report}");
    assert!(
        report.contains("readonly: copied as minio-readonly") && !report.contains("password"),
        "{report}"
    );
    for (key, action, target, is_allowed) in [
        ("writer", "s3:ListBucketVersions", "any", true),
        ("writer", "iam:CreateUser", "any", false),
        ("reader", "s3:GetObject", "public/a", true),
        ("reader", "s3:GetObject", "private/a", false),
        ("narrow", "s3:PutObject", "logs/a", true),
        ("narrow", "s3:GetObject", "logs/a", false),
        ("of-root", "s3:GetObject", "logs/a", true),
        ("of-root", "s3:PutObject", "logs/a", false),
        ("member", "s3:GetObject", "any/a", false),
        ("of-member", "s3:GetObject", "any/a", false),
    ] {
        assert_eq!(
            destination.allows(key, action, target).await,
            is_allowed,
            "{key} {action} {target}"
        );
    }
    let (failures, report) = destination.import(&files()).await;
    assert!(failures == 4 && !report.contains(": created\n"), "{report}");
}

#[tokio::test]
async fn an_existing_user_of_the_same_name_is_not_changed_and_gets_no_keys() {
    let destination = Destination::new();
    let everything = Some(vec![(
        "*".to_owned(),
        dulse_s3_store::metadata::access::permissions::Permission::All,
    )]);
    destination.admin.create_user("writer", everything, None).await.unwrap();
    let (_, report) = destination.import(&files()).await;
    assert!(
        report.contains("user writer: not copied") && report.contains("narrow: not copied"),
        "{report}"
    );
    let keys = destination.admin.keys().await.unwrap();
    assert!(keys.iter().all(|key| key.user.as_deref() != Some("writer")));
}

#[tokio::test]
async fn a_member_of_a_disabled_group_does_not_regain_its_own_policies() {
    let destination = Destination::new();
    let mut files = files();
    files["groups"]["away"] = json!({"status": "disabled", "members": ["writer"]});
    let (failures, report) = destination.import(&files).await;
    assert!(failures == 4 && report.contains("user writer: created disabled"), "{report}");
    for key in ["writer", "narrow"] {
        assert!(!destination.allows(key, "s3:PutObject", "logs/a").await, "{key}");
    }
    let (_, report) = destination.import(&files).await;
    assert!(report.contains("user writer: unchanged"), "{report}");
}

#[tokio::test]
async fn a_policy_that_cannot_be_copied_denies_everything_until_it_can() {
    let destination = Destination::new();
    let mut files = files();
    files["policies"]["readonly"] = files["policies"]["by-ldap"].clone();
    destination.import(&files).await;
    let stored = async |name| managed_policies::require(&destination.store, name).await.unwrap();
    for name in ["by-ldap", "minio-readonly"] {
        assert_eq!(stored(name).await.document, PLACEHOLDER);
    }
    files["policies"]["by-ldap"] = statement("Deny", "s3:*", "private/*");
    destination.import(&files).await;
    assert!(stored("by-ldap").await.document.contains("private/*"));
}

#[tokio::test]
async fn a_policy_that_a_proxy_could_widen_is_named() {
    let mut files = files();
    files["policies"]["readonly"]["Statement"][0]["Condition"] =
        json!({"IpAddress": {"aws:SourceIp": ["10.0.0.0/8"]}});
    let (_, report) = Destination::new().import(&files).await;
    assert!(report.contains("policy readonly: tests aws:SourceIp"), "{report}");
}

#[tokio::test]
async fn what_only_allows_is_left_out_without_disabling_anyone() {
    let destination = Destination::new();
    let mut files = files();
    let by_ldap = statement("Allow", "s3:*", "${ldap:username}/*");
    let statements = &mut files["policies"]["readonly"]["Statement"];
    *statements = json!([by_ldap["Statement"][0], statements[0]]);
    files["policies"]["by-ldap"] = by_ldap.clone();
    files["svcaccts"]["narrow"]["sessionPolicy"] = by_ldap;
    let (_, report) = destination.import(&files).await;
    for expected in [
        "policy readonly: copied without statement 1",
        "group fenced: copied without the policy \"by-ldap\"",
        "service account narrow: not copied",
    ] {
        assert!(report.contains(expected), "{expected}: {report}");
    }
    assert!(destination.allows("reader", "s3:GetObject", "public/a").await);
    assert!(destination.allows("member", "s3:GetObject", "any/a").await);
}

#[tokio::test]
async fn a_user_with_too_many_policies_and_groups_keeps_all_that_deny() {
    let destination = Destination::new();
    let mut files = files();
    let mut names = vec!["readwrite".to_owned(), "z-fence".to_owned()];
    for number in 0..MAX_ATTACHMENTS {
        names.push(format!("s{number}"));
        files["policies"][format!("s{number}")] = statement("Allow", "s3:GetObject", "any/*");
    }
    files["policies"]["z-fence"] = statement("Deny", "s3:*", "fenced/*");
    files["user_mappings"]["writer"]["policy"] = names.join(",").into();
    let group = json!({"status": "enabled", "members": ["writer"]});
    for number in 0..MAX_GROUPS {
        files["groups"][format!("g{number}")] = group.clone();
    }
    files["groups"]["z-wall"] = group;
    files["policies"]["wall"] = statement("Deny", "s3:*", "walled/*");
    files["group_mappings"]["z-wall"] = json!({"policy": "wall"});
    let (_, report) = destination.import(&files).await;
    assert_eq!(report.matches("user writer: copied without the policy").count(), 2, "{report}");
    assert_eq!(report.matches("user writer: copied without the group").count(), 1, "{report}");
    for (target, is_allowed) in [("open/a", true), ("fenced/a", false), ("walled/a", false)] {
        assert_eq!(destination.allows("writer", "s3:PutObject", target).await, is_allowed);
    }
}

#[tokio::test]
async fn a_resumed_takeover_enables_whom_an_earlier_run_had_to_disable() {
    let destination = Destination::new();
    let mut files = files();
    destination.import(&files).await;
    files["policies"]["by-ldap"] = statement("Deny", "s3:*", "fenced/*");
    let (_, report) = destination.import(&files).await;
    assert!(report.contains("group fenced: not copied"), "{report}");

    let (_, report) = destination.import_with(&files, IfUserExists::Update).await;
    assert!(report.contains("user member: updated"), "{report}");
    assert!(destination.allows("member", "s3:GetObject", "open/a").await);
    assert!(!destination.allows("member", "s3:GetObject", "fenced/a").await);
}
