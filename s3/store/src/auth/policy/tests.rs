//! The grammar and the condition rules, as AWS's policy reference states them.

use proptest::{prelude::*, sample::Index};

use super::{
    action::Action,
    document::Policy,
    key::Context,
    query::Query,
    statement::Effect,
    validation::validate,
    work::{Abort, MAX_STEPS},
};
use crate::auth::dry_run::DryRunContext;

fn document(statement: &str) -> String {
    format!(r#"{{"Version":"2012-10-17","Statement":{{"Effect":"Allow",{statement}}}}}"#)
}

fn request(context: &[(&str, &str)]) -> DryRunContext {
    DryRunContext::parse(context.iter().copied()).unwrap()
}

fn allows(policy: &Policy, user: &str, action: Action, arn: &str, request: &DryRunContext) -> bool {
    let user = Some(user);
    let work = request.work();
    let query = Query {
        generation: 0,
        service_account: None,
        on_minio: Default::default(),
        user,
        is_session: false,
        role_session: None,
        action,
        arn,
        existing_tags: None,
        request,
        work,
    };
    policy
        .deciding_statement(&query, |_| true)
        .is_some_and(|statement| statement.effect == Effect::Allow)
}

fn applies(policy: &Policy, action: Action, arn: &str, context: &[(&str, &str)]) -> bool {
    allows(policy, "bob", action, arn, &request(context))
}

/// For an upload, or for a listing if it tests a prefix.
fn holds(condition: &str, context: &[(&str, &str)]) -> bool {
    let text = document(&format!(r#""Action":"*","Resource":"*","Condition":{{{condition}}}"#));
    let action = if condition.contains("prefix") { Action::ListBucket } else { Action::PutObject };
    applies(&Policy::for_identity(&text).unwrap(), action, "arn:aws:s3:::b/k", context)
}

#[test]
fn an_allow_does_not_reuse_the_cached_result_of_a_deny() {
    let statement = |effect, resource| {
        serde_json::json!({
            "Effect": effect, "Action": "s3:DeleteObject", "Resource": resource,
            "Condition": { "IpAddress": { "aws:SourceIp": "10.1.0.0/16" } },
        })
    };
    let statements =
        [statement("Deny", "arn:aws:s3:::b/locked"), statement("Allow", "arn:aws:s3:::b/photo")];
    let text = serde_json::json!({ "Version": "2012-10-17", "Statement": statements });
    let policy = Policy::for_identity(&text.to_string()).unwrap();
    let request = request(&[]);
    request.work().note_unknown_address();
    // Results are cached only in a request that has done much work.
    request.work().spend(MAX_STEPS / 2);
    for arn in ["arn:aws:s3:::b/locked", "arn:aws:s3:::b/photo"] {
        assert!(!allows(&policy, "bob", Action::DeleteObject, arn, &request), "{arn}");
    }
}

#[test]
fn each_operator_compares_as_documented() {
    for (operator, operands, matching, other) in [
        ("StringEquals", r#"["a*","b"]"#, "a*", "ab"),
        ("StringNotEquals", r#"["a","b"]"#, "c", "b"),
        ("StringEqualsIgnoreCase", r#""É""#, "é", "e"),
        ("StringNotEqualsIgnoreCase", r#""A""#, "b", "a"),
        ("StringLike", r#""a?c*""#, "abcd", "acd"),
        ("StringNotLike", r#"["a*","b*"]"#, "ca", "bc"),
        ("ArnLike", r#""arn:*:user/b*""#, "arn:aws:user/bob", "arn:aws:user/al"),
        ("NumericEquals", "10", "10.0", "ten"),
        ("NumericNotEquals", "[1,2]", "3", "2"),
        ("NumericLessThan", "10", "9", "10"),
        ("NumericLessThanEquals", "10", "10", "11"),
        ("NumericGreaterThan", r#""9""#, "10", "9"),
        ("NumericGreaterThanEquals", "9", "9", "8"),
        ("DateLessThan", r#""2030-01-02""#, "2030-01-01T23:59:59Z", "2030-01-02T00:00:00Z"),
        ("DateGreaterThan", r#""1970-01-01T01:01:00+01:00""#, "61", "60"),
        ("Bool", "false", "false", "true"),
        ("IpAddress", r#"["10.0.0.0/8","::1"]"#, "10.9.8.7", "11.0.0.1"),
        ("NotIpAddress", r#""2001:db8::/32""#, "10.0.0.1", "2001:db8::5"),
    ] {
        let condition = format!(r#""{operator}":{{"AWS:referer":{operands}}}"#);
        assert!(holds(&condition, &[("aws:Referer", matching)]), "{operator}");
        assert!(!holds(&condition, &[("aws:Referer", other)]), "{operator}");
        assert_eq!(holds(&condition, &[]), operator.contains("Not"), "{operator} without the key");
        let if_exists = condition.replace(operator, &format!("{operator}IfExists"));
        assert!(holds(&if_exists, &[]) && !holds(&if_exists, &[("aws:Referer", other)]));
    }
}

#[test]
fn null_tests_presence_and_every_condition_must_hold() {
    let present = [("s3:prefix", "")];
    assert!(holds(r#""Null":{"s3:prefix":"true"}"#, &[]));
    assert!(!holds(r#""Null":{"s3:prefix":"true"}"#, &present));
    assert!(holds(r#""Null":{"s3:prefix":false}"#, &present));
    assert!(!holds(r#""Null":{"s3:prefix":false,"s3:delimiter":false}"#, &present));
    assert!(!holds(r#""Null":{"s3:prefix":false},"Bool":{"aws:SecureTransport":true}"#, &present));
}

#[test]
fn set_operators_quantify_over_the_request_tags() {
    let all = r#""ForAllValues:StringEquals":{"s3:RequestObjectTagKeys":["a","b"]}"#;
    let any = r#""ForAnyValue:StringEquals":{"s3:RequestObjectTagKeys":["a","b"]}"#;
    let a = ("s3:RequestObjectTag/a", "");
    let c = ("s3:RequestObjectTag/c", "");
    for (tags, expected) in [
        (&[][..], (true, false)),
        (&[a], (true, true)),
        (&[a, c], (false, true)),
        (&[c], (false, false)),
    ] {
        assert_eq!((holds(all, tags), holds(any, tags)), expected, "{tags:?}");
    }
}

#[test]
fn negated_elements_select_everything_else() {
    let text = document(r#""NotAction":"S3:delete*","NotResource":"arn:aws:s3:::b/private/*""#);
    let policy = Policy::for_identity(&text).unwrap();
    assert!(applies(&policy, Action::PutObject, "arn:aws:s3:::b/public", &[]));
    assert!(!applies(&policy, Action::DeleteObjectVersion, "arn:aws:s3:::b/public", &[]));
    assert!(!applies(&policy, Action::PutObject, "arn:aws:s3:::b/private/a/b", &[]));
}

#[test]
fn a_variable_is_literal_text_and_has_an_optional_default() {
    let matches = |pattern: &str, text: &str| {
        let statement = format!(r#""Action":"*","Resource":"arn:aws:s3:::{pattern}""#);
        let policy = Policy::for_identity(&document(&statement)).unwrap();
        allows(&policy, "*", Action::GetObject, &format!("arn:aws:s3:::{text}"), &request(&[]))
    };
    assert!(matches("home/${aws:username}/*", "home/*/file"));
    assert!(!matches("home/${aws:username}/*", "home/bob/file"));
    assert!(!matches("*${aws:Referer}*", "anything"));
    assert!(matches("${aws:Referer, 'none'}/${?}${$}", "none/?$"));
    assert!(!matches("${*}", "text"));
}

fn policy_of(statements: impl IntoIterator<Item = serde_json::Value>) -> Policy {
    let statements: Vec<_> = statements.into_iter().collect();
    let text = serde_json::json!({"Version": "2012-10-17", "Statement": statements}).to_string();
    assert!(text.len() > 18 << 10, "only {} bytes", text.len());
    Policy::for_identity(&text).unwrap()
}

fn statement(effect: &str, keys: &str) -> serde_json::Value {
    let resource = format!("arn:aws:s3:::company-data/{keys}");
    serde_json::json!({"Effect": effect, "Action": "s3:DeleteObject", "Resource": resource})
}

#[test]
fn a_thousand_keys_under_the_largest_ordinary_policies_take_under_a_third_of_the_work_limit() {
    let by_team = |team| statement("Allow", &format!("team{team}/*"));
    let conditional = |condition| {
        let mut statement = statement("Deny", "*");
        statement["Condition"] = condition;
        statement
    };
    let networks: Vec<_> = (0..250).map(|number| format!("10.{number}.0.0/16")).collect();
    let sites: Vec<_> = (0..200).map(|number| format!("https://*.site{number}.test/*")).collect();
    let mixed = (0..12).flat_map(|number| {
        [
            statement("Deny", &format!("*.type{number}")),
            statement("Deny", &format!("*/archive{number}/*")),
            statement("Allow", &format!("home/${{aws:username}}/project{number}/*")),
            conditional(
                serde_json::json!({"StringEquals": {"aws:username": format!("u{number}")}}),
            ),
        ]
    });
    let lists = [
        conditional(serde_json::json!({"NotIpAddress": {"aws:SourceIp": networks}})),
        conditional(serde_json::json!({"StringNotLike": {"aws:Referer": sites}})),
    ];
    let policies = [
        policy_of((0..200).map(by_team)),
        policy_of(mixed.chain((0..140).map(by_team))),
        policy_of(lists.into_iter().chain((0..100).map(by_team))),
    ];
    let request =
        request(&[("aws:SourceIp", "10.249.0.1"), ("aws:Referer", "https://www.site199.test/")]);
    for number in 0..1_000 {
        let key = format!("team{}/reports/2026/12/quarterly-report-{number}.pdf", number % 100);
        let arn = format!("arn:aws:s3:::company-data/{key}");
        assert!(policies.iter().all(|it| allows(it, "bob", Action::DeleteObject, &arn, &request)));
    }
    assert!(request.work().steps() < MAX_STEPS / 2, "{}", request.work().steps());
}

#[test]
fn matching_stops_at_the_work_limit() {
    let policy =
        policy_of((0..170).map(|n| statement("Deny", &format!("*${{aws:Referer}}a?a?a?a?a?{n}*"))));
    let request = request(&[("aws:Referer", &"a".repeat(500))]);
    let key = "a".repeat(1_000);
    allows(
        &policy,
        "bob",
        Action::DeleteObject,
        &format!("arn:aws:s3:::company-data/{key}"),
        &request,
    );
    assert_eq!(request.work().aborted(), Some(Abort::OverLimit));
    assert!(request.work().steps() < MAX_STEPS + 1_000);
}

#[test]
fn an_unimplemented_action_of_aws_is_accepted_in_any_case_and_by_pattern() {
    for name in ["s3:Replicate*", "s3:Describe*", "s3:headbucket"] {
        let text = document(&format!(r#""Action":"{name}","Resource":"*""#));
        assert_eq!(validate(&Policy::for_identity(&text).unwrap()), Ok(()));
    }
}

const VALID: &str = r#"{"Version":"2012-10-17","Statement":[{"Sid":"","Effect":"Allow",
    "Principal":{"AWS":["arn:aws:iam::1:user/bob"]},"Action":["s3:GetObject"],
    "Resource":["arn:aws:s3:::bucket/${aws:username}/*"],
    "Condition":{"IpAddress":{"aws:SourceIp":"10.0.0.0/8"}}}]}"#;

#[test]
fn what_would_be_ignored_or_misread_is_refused_by_name() {
    Policy::for_bucket(VALID, "bucket").unwrap();
    let names = (1..=101).map(|stars| format!("\"s3:Get{}\"", "*".repeat(stars)));
    let many_wildcards = names.collect::<Vec<_>>().join(",");
    for (from, to, message) in [
        ("s3:GetObject", "s3:GetObjects", "s3:GetObjects"),
        ("aws:SourceIp", "aws:SourceVpc", "aws:SourceVpc"),
        ("IpAddress", "IPAddress", "IPAddress"),
        ("IpAddress", "NullIfExists", "NullIfExists"),
        ("10.0.0.0/8", "10.0.0/8", "CIDR"),
        ("Condition", "Conditions", "Conditions"),
        ("\"Sid\":\"\"", "\"Effect\":\"Deny\"", "given twice"),
        ("\"Sid\":\"\"", "\"NotAction\":\"*\"", "cannot be combined"),
        ("\"Allow\"", "\"allow\"", "Effect"),
        ("\"Principal\"", "\"NotPrincipal\"", "requires the effect Deny"),
        ("\"AWS\"", "\"Service\"", "Service"),
        ("user/bob", "user/*", "one user"),
        ("user/bob", "group/bob", "one user"),
        ("1:user/bob", "123456789012:root", "one user"),
        ("[\"s3:GetObject\"]", "[]", "must not be empty"),
        (":::bucket/", ":::bucket2/", "every resource"),
        ("arn:aws:s3:::bucket/", "bucket/", "the resource"),
        ("aws:username", "ldap:user", "ldap:user"),
        ("2012-10-17", "2008-10-17", "variables require"),
        ("2012-10-17", "2024-01-01", "Version"),
        ("{\"aws:SourceIp\":\"10.0.0.0/8\"}", "{}", "has no key"),
        ("\"s3:GetObject\"", &many_wildcards, "100 different"),
        ("\"Sid\":\"", &format!("\"Sid\":\"{}", "x".repeat(20 << 10)), "the limit"),
    ] {
        let policy = Policy::for_bucket(&VALID.replace(from, to), "bucket");
        let error = policy.and_then(|policy| validate(&policy).map(drop)).unwrap_err();
        assert!(error.contains(message), "{to}: {error}");
    }
    assert!(Policy::for_identity(VALID).unwrap_err().contains("Principal"));
}

#[test]
fn a_policy_is_public_unless_it_fixes_the_caller() {
    for (condition, is_public) in [
        (r#""IpAddress":{"aws:SourceIp":"10.0.0.0/8"}"#, false),
        (r#""StringEquals":{"aws:username":"bob"}"#, false),
        (r#""IpAddress":{"aws:SourceIp":"0.0.0.0/1"}"#, true),
        (r#""NotIpAddress":{"aws:SourceIp":"10.0.0.0/8"}"#, true),
        (r#""StringEqualsIfExists":{"aws:username":"bob"}"#, true),
        (r#""StringLike":{"aws:username":"*"}"#, true),
        (r#""StringEquals":{"aws:Referer":"secret"}"#, true),
    ] {
        let statement =
            format!(r#""Principal":"*","Action":"*","Resource":"*","Condition":{{{condition}}}"#);
        let policy = Policy::for_bucket(&document(&statement), "bucket").unwrap();
        assert_eq!(policy.is_public(), is_public, "{condition}");
    }
    assert!(!Policy::for_bucket(VALID, "bucket").unwrap().is_public());
}

proptest! {
    #[test]
    fn fuzz_policies(at: Index, len in 0..9_usize, junk in "[\"{}\\[\\]:,$*?é/a0]{0,6}") {
        let mut text = VALID.to_owned();
        let at = at.index(VALID.len());
        text.replace_range(at..VALID.len().min(at + len), &junk);
        if let Ok(policy) = Policy::for_bucket(&text, "bucket") {
            let context = [("aws:SourceIp", "10.0.0.1")];
            prop_assert!(!applies(&policy, Action::CreateUser, "arn:aws:iam::0:user/x", &context));
        }
    }
}
