//! MinIO's admin API, and the dialect of its policies. `scripts/check mc-admin` compares them with MinIO's.

use axum::body::{Body, to_bytes};
use http::Request;
use serde_json::{Value, json};

use super::memory_gateway::{Caller, MemoryGateway, caller, policy, trusting};
use crate::minio_admin::cipher;

/// The routes whose requests are encrypted.
pub(super) const ENCRYPTED: [&str; 4] =
    ["add-user", "add-service-account", "update-service-account", "idp/builtin/policy/"];

impl MemoryGateway {
    /// The status and the body of the response to `METHOD ROUTE`.
    pub(super) async fn mc(&self, by: &Caller, request: &str, body: &Value) -> (u16, Value) {
        let (method, route) = request.split_once(' ').unwrap();
        let credentials = by.as_ref().unwrap();
        let secret = credentials.secret_access_key();
        let text = if body.is_null() { String::new() } else { body.to_string() };
        let body = if ENCRYPTED.iter().any(|start| route.starts_with(start)) {
            cipher::seal(secret, text.as_bytes()).unwrap()
        } else {
            text.into_bytes()
        };
        let request = Request::builder()
            .method(method)
            .uri(format!("/minio/admin/v3/{route}"))
            .header("user-agent", "MinIO (linux; amd64) madmin-go/3.0.0")
            .header("host", "gateway");
        let mut request = request.body(Body::from(body.clone())).unwrap();
        self.sign(&mut request, credentials, body);
        let (head, body) = self.respond(request).await.into_parts();
        let bytes = to_bytes(body, usize::MAX).await.unwrap().to_vec();
        let value = serde_json::from_slice(&bytes).ok();
        let value = value.or_else(|| serde_json::from_slice(&cipher::open(secret, &bytes)?).ok());
        (head.status.as_u16(), value.unwrap_or_default())
    }

    pub(super) async fn mc_ok(&self, request: &str, body: Value) -> Value {
        let (status, response) = self.mc(&self.root, request, &body).await;
        assert!(status < 300, "{request}: {response}");
        response
    }

    /// A user with one managed policy of its own name.
    pub(super) async fn minio_user(&self, name: &str, document: Value) -> Caller {
        self.mc_ok(&format!("PUT add-canned-policy?name={name}"), document).await;
        let user = json!({"secretKey": "password", "status": "enabled"});
        self.mc_ok(&format!("PUT add-user?accessKey={name}"), user).await;
        self.mc_ok("POST idp/builtin/policy/attach", json!({"user": name, "policies": [name]}))
            .await;
        caller(name, "password", None)
    }
}

pub(super) fn document(statements: &[&str]) -> Value {
    serde_json::from_str(&policy(statements)).unwrap()
}

#[tokio::test]
async fn a_set_up_script_can_be_repeated_and_its_policy_means_what_it_does_in_minio() {
    let cluster = MemoryGateway::new().await;
    cluster.enable_versioning().await;
    cluster.as_root("PUT /other", "").await;
    let statements = [
        "Allow s3:ListBucket,s3:GetObject,s3:PutObject bucket/*",
        "Deny s3:GetObject bucket/closed",
    ];
    let app = cluster.minio_user("app", document(&statements)).await;
    for (key, status) in [("open", 200), ("closed", 403)] {
        let stored = cluster.plain(&app, &format!("PUT /bucket/{key}")).await.ok();
        let version = stored.headers["x-amz-version-id"].to_str().unwrap();
        assert_eq!(
            cluster.plain(&app, &format!("GET /bucket/{key}?versionId={version}")).await.status,
            status
        );
    }
    cluster.plain(&app, "GET /bucket?versions").await.ok();
    cluster.plain(&app, "GET /other").await.denied();

    cluster.mc_ok("PUT add-canned-policy?name=app", document(&statements)).await;
    cluster
        .mc_ok(
            "PUT add-user?accessKey=app",
            json!({"secretKey": "another one", "status": "enabled"}),
        )
        .await;
    let (_, again) = cluster
        .mc(
            &cluster.root,
            "POST idp/builtin/policy/attach",
            &json!({"user": "app", "policies": ["app"]}),
        )
        .await;
    assert_eq!(again["Code"], "XMinioAdminPolicyChangeAlreadyApplied");
    cluster.plain(&app, "GET /bucket").await.refused(403, "SignatureDoesNotMatch");
    cluster.plain(&caller("app", "another one", None), "GET /bucket").await.ok();
    assert_eq!(cluster.mc_ok("GET list-users", Value::Null).await["app"]["policyName"], "app");
    assert_eq!(
        cluster.mc(&cluster.root, "GET user-info?accessKey=ap", &Value::Null).await.1["Code"],
        "XMinioAdminNoSuchUser"
    );
}

#[tokio::test]
async fn a_policy_allows_no_more_than_in_minio() {
    let cluster = MemoryGateway::new().await;
    cluster.enable_versioning().await;
    let stored = cluster.plain(&cluster.root, "PUT /bucket/key").await.ok();
    let version = stored.headers["x-amz-version-id"].to_str().unwrap();
    let statements = ["Allow s3:GetObjectVersion,s3:DeleteObjectVersion bucket/*"];
    let purger = cluster.minio_user("purger", document(&statements)).await;
    cluster.plain(&purger, "GET /bucket/key").await.ok();
    cluster.plain(&purger, &format!("DELETE /bucket/key?versionId={version}")).await.denied();
    for (name, denial, request) in [
        ("versions", "Deny s3:GetObjectVersion bucket/*", "GET /bucket/key"),
        ("suffix", "Deny s3:* *ket/*", "GET /bucket"),
        ("slash", "Deny s3:* bucket/", "GET /bucket"),
    ] {
        let user = cluster.minio_user(name, document(&["Allow s3:* *", denial])).await;
        cluster.plain(&user, request).await.denied();
    }
}

#[tokio::test]
async fn removing_a_policy_fails_only_while_it_is_attached() {
    let cluster = MemoryGateway::new().await;
    cluster.minio_user("app", document(&["Allow s3:* *"])).await;
    let removal = "DELETE remove-canned-policy?name=app";
    let (_, refusal) = cluster.mc(&cluster.root, removal, &Value::Null).await;
    assert_eq!(refusal["Code"], "XMinioIAMPolicyInUse");
    cluster.mc_ok("DELETE remove-user?accessKey=app", Value::Null).await;
    for _ in 0..2 {
        cluster.mc_ok(removal, Value::Null).await;
    }
}

#[tokio::test]
async fn only_service_accounts_are_listed_and_changed_as_such() {
    let cluster = MemoryGateway::new().await;
    let app = cluster.minio_user("app", document(&["Allow s3:* *"])).await;
    let off = json!({"newStatus": "off"});
    for request in ["POST update-service-account", "DELETE delete-service-account"] {
        let request = format!("{request}?accessKey=app");
        assert_eq!(cluster.mc(&cluster.root, &request, &off).await.0, 400, "{request}");
    }
    cluster.plain(&app, "GET /bucket").await.ok();

    let listing = "GET list-access-keys-bulk?users=app&users=nobody&listType=";
    let all = cluster.mc_ok(&format!("{listing}all"), Value::Null).await;
    assert_eq!(all, json!({"app": {"serviceAccounts": []}}));
    assert_eq!(cluster.mc_ok(&format!("{listing}svcacc-only"), Value::Null).await, json!({}));
    let holders = cluster.mc_ok("GET idp/builtin/policy-entities?user=nobody", Value::Null).await;
    assert_eq!(holders["userMappings"], json!([]));
    let everyone = "GET list-access-keys-bulk?all=true&listType=all";
    assert_eq!(cluster.mc(&app, everyone, &Value::Null).await.1["Message"], "Access Denied.");

    let job = json!({"targetUser": "app", "accessKey": "job"});
    cluster.mc_ok("PUT add-service-account", job).await;
    let info = cluster.mc_ok("GET info-service-account?accessKey=job", Value::Null).await;
    assert_eq!((&info["parentUser"], &info["expiration"]), (&json!("app"), &Value::Null));
}

#[tokio::test]
async fn a_service_account_is_narrowed_in_its_sessions_and_successors_too() {
    let cluster = MemoryGateway::new().await;
    let narrow = document(&["Allow s3:ListBucket,sts:AssumeRole,iam:* *"]);
    cluster
        .mc_ok(
            "PUT add-service-account",
            json!({"accessKey": "job", "secretKey": "password", "policy": narrow}),
        )
        .await;
    let job = caller("job", "password", None);
    let successor =
        cluster.admin.rotate_key("job", std::time::Duration::from_secs(600), None).await.unwrap();
    let successor = caller(&successor.access_key, &successor.secret_key.unwrap(), None);
    for narrowed in [&job, &cluster.session(&job, &[]).await, &successor] {
        cluster.plain(narrowed, "GET /bucket").await.ok();
        cluster.plain(narrowed, "PUT /bucket/key").await.denied();
        cluster.call(narrowed, "CreateUser", &[("UserName", "new")]).await.denied();
        let widening = json!({"newPolicy": {}});
        assert_eq!(
            cluster.mc(narrowed, "POST update-service-account?accessKey=job", &widening).await.0,
            403
        );
    }
    cluster.mc_ok("POST update-service-account?accessKey=job", json!({"newName": "nightly"})).await;
    cluster.plain(&job, "PUT /bucket/key").await.denied();
    cluster.mc_ok("POST update-service-account?accessKey=job", json!({"newStatus": "off"})).await;
    cluster.plain(&job, "GET /bucket").await.refused(403, "InvalidAccessKeyId");
}

#[tokio::test]
async fn administrative_actions_grant_only_their_counterparts() {
    let cluster = MemoryGateway::new().await;
    let administration = |statements: &[(&str, &str)]| {
        let statements =
            statements.iter().map(|(effect, action)| json!({"Effect": effect, "Action": [action]}));
        json!({"Version": "2012-10-17", "Statement": statements.collect::<Vec<_>>()})
    };
    let new_user = json!({"secretKey": "password", "status": "enabled"});
    let creator = cluster
        .minio_user(
            "creator",
            administration(&[("Allow", "admin:CreateUser"), ("Allow", "admin:Heal")]),
        )
        .await;
    let fenced = cluster
        .minio_user("fenced", administration(&[("Allow", "admin:*"), ("Deny", "admin:Heal")]))
        .await;
    assert_eq!(cluster.mc(&creator, "PUT add-user?accessKey=new", &new_user).await.0, 200);
    assert_eq!(cluster.mc(&creator, "PUT add-user?accessKey=fenced", &new_user).await.0, 409);
    assert_eq!(cluster.mc(&fenced, "GET list-users", &Value::Null).await.0, 403);
    cluster.plain(&creator, "GET /bucket").await.denied();

    let actions = [("Allow", "admin:EnableUser"), ("Allow", "admin:AttachUserOrGroupPolicy")];
    let deputy = cluster.minio_user("deputy", administration(&actions)).await;
    for (request, status) in [
        ("PUT set-user-status?accessKey=new&status=disabled", 200),
        ("PUT set-user-or-group-policy?userOrGroup=new&isGroup=false&policyName=readonly", 200),
        ("DELETE remove-user?accessKey=new", 403),
    ] {
        assert_eq!(cluster.mc(&deputy, request, &Value::Null).await.0, status, "{request}");
    }
}

#[tokio::test]
async fn no_route_serves_a_user_without_permissions() {
    let cluster = MemoryGateway::new().await;
    let stranger = cluster.minio_user("app", document(&["Allow s3:* *"])).await;
    let body = json!({"group": "staff", "members": ["app"]});
    let before = cluster.catalog.snapshot();
    for route in crate::minio_admin::routes::ROUTES {
        let values = [
            ("accessKey", "app"),
            ("name", "app"),
            ("group", "g"),
            ("bucket", "bucket"),
            ("status", "enabled"),
            ("listType", "all"),
            ("isGroup", "false"),
            ("policyName", "consoleAdmin"),
            ("userOrGroup", "app"),
        ];
        let query = values.iter().filter(|(name, _)| route.parameters.contains(name));
        let query: Vec<_> = query.map(|(name, value)| format!("{name}={value}")).collect();
        let request = format!("{} {}?{}", route.method, route.path, query.join("&"));
        let (status, response) = cluster.mc(&stranger, &request, &body).await;
        assert_eq!(
            (status, &response["Code"]),
            (403, &json!("AccessDenied")),
            "{request}: {response}"
        );
    }
    assert!(cluster.catalog.snapshot() == before);
}

#[tokio::test]
async fn a_new_secret_revokes_the_role_sessions_of_its_key() {
    let cluster = MemoryGateway::new().await;
    let app = cluster.minio_user("app", document(&["Allow s3:GetObject bucket/*"])).await;
    let role = cluster.role("lister", &trusting("app"), &["Allow s3:ListBucket bucket"]).await;
    let session = cluster.session(&app, &[("RoleArn", &role)]).await;
    cluster.plain(&session, "GET /bucket").await.ok();
    let user = json!({"secretKey": "another one", "status": "enabled"});
    cluster.mc_ok("PUT add-user?accessKey=app", user).await;
    assert_eq!(cluster.plain(&session, "GET /bucket").await.status, 403);
}

#[tokio::test]
async fn a_deny_covers_the_buckets_of_a_pattern_and_their_acls() {
    let cluster = MemoryGateway::new().await;
    cluster.as_root("PUT /app-logs", "").await;
    let statements = ["Allow s3:* *", "Deny s3:* *-logs/*", "Deny s3:PutBucketPolicy bucket"];
    let app = cluster.minio_user("app", document(&statements)).await;
    cluster.plain(&app, "GET /bucket").await.ok();
    cluster.plain(&app, "GET /app-logs").await.denied();
    cluster.send(&app, "PUT /bucket?acl", &[("x-amz-acl", "public-read")], "").await.denied();
}

#[tokio::test]
async fn a_bucket_named_minio_does_not_affect_administration() {
    let cluster = MemoryGateway::new().await;
    let app = cluster.minio_user("app", document(&["Allow s3:ListBucket bucket"])).await;
    cluster.as_root("PUT /minio", "").await;
    cluster.as_root("PUT /minio/admin/v3/groups", r#"["forged"]"#).await;
    assert_eq!(cluster.mc_ok("GET groups", Value::Null).await, json!([]));
    let agent = [("user-agent", "MinIO (linux; amd64) madmin-go/4.0.0")];
    assert_eq!(
        cluster.send(&cluster.root, "GET /minio/admin/v4/groups", &agent, "").await.status,
        426
    );
    cluster.mc_ok("PUT set-user-status?accessKey=app&status=disabled", Value::Null).await;
    assert_eq!(cluster.plain(&app, "GET /bucket").await.status, 403);
}

#[tokio::test]
async fn a_new_secret_replaces_an_expired_key_and_the_old_one_does_not_revive_it() {
    let cluster = MemoryGateway::new().await;
    cluster.minio_user("app", document(&["Allow s3:* *"])).await;
    cluster.admin.rotate_key("app", std::time::Duration::ZERO, None).await.unwrap();
    cluster.clock.advance(std::time::Duration::from_secs(600));
    let user = |secret| json!({"secretKey": secret, "status": "enabled"});
    assert_eq!(
        cluster.mc(&cluster.root, "PUT add-user?accessKey=app", &user("password")).await.0,
        400
    );
    cluster.mc_ok("PUT add-user?accessKey=app", user("another one")).await;
    cluster.plain(&caller("app", "another one", None), "GET /bucket").await.ok();
}

#[tokio::test]
async fn detaching_a_policy_that_the_import_renamed_is_an_error() {
    let cluster = MemoryGateway::new().await;
    cluster.minio_user("minio-readonly", document(&["Allow s3:GetObject *"])).await;
    let request = json!({"user": "minio-readonly", "policies": ["readonly"]});
    let (_, refusal) = cluster.mc(&cluster.root, "POST idp/builtin/policy/detach", &request).await;
    assert_eq!(refusal["Code"], "XMinioAdminInvalidArgument");
}
