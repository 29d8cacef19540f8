//! Every operation against every kind of principal.
//!
//! The requests are generated from the lists of operations, and the expectations do not use their `access`.
//! An administrator must succeed, so a new operation fails here until its request is valid.

use std::time::Duration;

use dulse_s3_gateway::api::{
    handler::Route,
    request::operation::{BodyKind, Operation},
    routes::{ON_BUCKET, ON_OBJECT, ON_SERVICE},
};
use dulse_s3_store::metadata::access::permissions::Permission;

use super::memory_gateway::{
    Answer, Caller, FIRST_PART, MemoryGateway, VERSIONING, policy, tagging, trusting,
};
use crate::accounts::OPERATIONS;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Who {
    Administrator,
    Anonymous,
    /// A key that may create its own buckets.
    Unrelated,
    /// A user without any policy.
    Powerless,
    ReadOnly,
    InsideItsPrefix,
    OutsideItsPrefix,
    DeniedByItsPolicy,
    DeniedByTheBucket,
    /// An administrator's session whose policy allows something else.
    Narrowed,
    ExpiredKey,
    ExpiredSession,
}

const EVERYONE: [Who; 12] = [
    Who::Administrator,
    Who::Anonymous,
    Who::Unrelated,
    Who::Powerless,
    Who::ReadOnly,
    Who::InsideItsPrefix,
    Who::OutsideItsPrefix,
    Who::DeniedByItsPolicy,
    Who::DeniedByTheBucket,
    Who::Narrowed,
    Who::ExpiredKey,
    Who::ExpiredSession,
];

#[derive(Clone, Copy)]
pub(super) enum Subject {
    Service(&'static Operation),
    Bucket(&'static Operation),
    Object(&'static Operation),
    Query(&'static str, &'static [&'static str]),
}

impl Subject {
    pub(super) fn all() -> impl Iterator<Item = Self> {
        let operations = |routes: &'static [Route]| routes.iter().map(|route| &route.operation);
        let s3 = operations(ON_SERVICE)
            .map(Self::Service)
            .chain(operations(ON_BUCKET).map(Self::Bucket));
        let queries = OPERATIONS.iter().map(|(name, parameters)| Self::Query(name, parameters));
        s3.chain(operations(ON_OBJECT).map(Self::Object)).chain(queries)
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Service(it) | Self::Bucket(it) | Self::Object(it) => it.name,
            Self::Query(name, _) => name,
        }
    }
}

fn is_allowed(who: Who, subject: Subject) -> bool {
    let name = subject.name();
    let is_on_bucket = matches!(subject, Subject::Bucket(_) | Subject::Object(_));
    let is_read = ["Get", "Head", "List"].iter().any(|verb| name.starts_with(verb));
    match who {
        Who::Administrator => true,
        Who::Anonymous | Who::ExpiredKey | Who::ExpiredSession => false,
        _ if name == "GetCallerIdentity" => true,
        Who::DeniedByItsPolicy => false,
        // It shows only the buckets that the caller can use.
        _ if name == "ListBuckets" => true,
        Who::Narrowed => false,
        _ if name == "AssumeRole" => true,
        Who::DeniedByTheBucket => {
            !is_on_bucket || name == "CreateBucket" || name.ends_with("Quota")
        }
        Who::Unrelated => name == "CreateBucket",
        Who::ReadOnly => is_on_bucket && is_read && !name.ends_with("Acl"),
        Who::InsideItsPrefix => matches!(subject, Subject::Object(_)) || name == "DeleteObjects",
        Who::Powerless | Who::OutsideItsPrefix => false,
    }
}

pub(super) const RETENTION: &str = "<Retention><Mode>GOVERNANCE</Mode>\
    <RetainUntilDate>2999-01-01T00:00:00Z</RetainUntilDate></Retention>";

/// The XML bodies, by subresource.
pub(super) const SETTINGS: &[(&str, &str)] = &[
    ("versioning", VERSIONING),
    (
        "object-lock",
        "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>",
    ),
    (
        "cors",
        "<CORSConfiguration><CORSRule><AllowedMethod>GET</AllowedMethod><AllowedOrigin>*</AllowedOrigin></CORSRule></CORSConfiguration>",
    ),
    (
        "lifecycle",
        "<LifecycleConfiguration><Rule><Filter/><Status>Enabled</Status><Expiration><Days>9</Days></Expiration></Rule></LifecycleConfiguration>",
    ),
    (
        "ownershipControls",
        "<OwnershipControls><Rule><ObjectOwnership>BucketOwnerPreferred</ObjectOwnership></Rule></OwnershipControls>",
    ),
    (
        "publicAccessBlock",
        "<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls></PublicAccessBlockConfiguration>",
    ),
    (
        "encryption",
        "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>",
    ),
    ("notification", "<NotificationConfiguration/>"),
    ("quota", "<Quota><MaxBytes>1000000</MaxBytes></Quota>"),
    (
        "website",
        "<WebsiteConfiguration><IndexDocument><Suffix>key</Suffix></IndexDocument></WebsiteConfiguration>",
    ),
];

fn bucket_policy(bucket: &str) -> String {
    policy(&[&format!("Deny to barred s3:* {bucket},{bucket}/*")])
}

pub(super) struct Scene {
    pub(super) cluster: MemoryGateway,
    caller: Caller,
    upload: String,
    target_key: Caller,
}

impl Scene {
    pub(super) async fn new(who: Who) -> Self {
        let cluster = MemoryGateway::new().await;
        cluster.gateway.store().keyring.use_keys(&[("default", 1)]);
        for (subresource, xml) in SETTINGS {
            cluster.as_root(&format!("PUT /bucket?{subresource}"), xml).await;
        }
        cluster.as_root("PUT /bucket?tagging", &tagging("a", "b")).await;
        cluster.as_root("PUT /bucket/app/key", "text").await;
        cluster.as_root("PUT /bucket/app/key?retention", RETENTION).await;
        cluster.add_s3_target().await;
        cluster.as_root("PUT /empty", "").await;
        let barred = cluster.user("barred", &["Allow * *"]).await;
        for bucket in ["bucket", "empty"] {
            cluster.as_root(&format!("PUT /{bucket}?policy"), &bucket_policy(bucket)).await;
        }
        let upload = cluster.begin_upload(&cluster.root, "/bucket/app/key", &[]).await;
        cluster.as_root(&format!("PUT {upload}&partNumber=1"), "part").await;
        let target_key = cluster.user("target", &["Allow s3:GetObject other/*"]).await;
        cluster.call(&cluster.root, "CreateUser", &[("UserName", "bare")]).await.ok();
        Self::add_identities(&cluster).await;
        let caller = Self::caller(&cluster, who, barred).await;
        Self { cluster, caller, upload, target_key }
    }

    /// Of each kind, `target` has what can be read and removed, and `bare` can be deleted.
    async fn add_identities(cluster: &MemoryGateway) {
        let trust = trusting("nobody");
        let statements = ["Allow s3:GetObject other/*"];
        let arn = cluster.managed("target", &statements).await;
        cluster.managed("bare", &statements).await;
        cluster.group("target", &statements, &[]).await;
        cluster.iam("CreateGroup", &[("GroupName", "bare")]).await;
        cluster.role("target", &trust, &statements).await;
        cluster.role("bare", &trust, &[]).await;
        for kind in ["User", "Group", "Role"] {
            let parameters = [(&*format!("{kind}Name"), "target"), ("PolicyArn", &arn)];
            cluster.iam(&format!("Attach{kind}Policy"), &parameters).await;
        }
        cluster.iam("CreateOpenIDConnectProvider", &[("Url", "https://target")]).await;
    }

    async fn caller(cluster: &MemoryGateway, who: Who, barred: Caller) -> Caller {
        let everything = "Allow * *";
        let brief = ("DurationSeconds", "60");
        let caller = match who {
            Who::Administrator => cluster.user("admin", &[everything]).await,
            Who::Anonymous => None,
            Who::Unrelated => cluster.own_key(&[]).await,
            Who::Powerless => cluster.user("nobody", &[]).await,
            Who::ReadOnly => {
                cluster.own_key(&[("bucket", Permission::Read), ("empty", Permission::Read)]).await
            }
            Who::InsideItsPrefix => {
                cluster.user("app", &["Allow s3:* bucket/${aws:username}/*"]).await
            }
            Who::OutsideItsPrefix => {
                cluster.user("ap", &["Allow s3:* bucket/${aws:username}/*"]).await
            }
            Who::DeniedByItsPolicy => cluster.user("denied", &[everything, "Deny * *"]).await,
            Who::DeniedByTheBucket => barred,
            Who::Narrowed => {
                cluster
                    .session(&cluster.root, &[("Policy", &policy(&["Allow s3:* other/*"]))])
                    .await
            }
            Who::ExpiredKey => {
                cluster.user("late", &[everything]).await;
                cluster.new_key(&[("UserName", "late"), brief]).await
            }
            Who::ExpiredSession => cluster.session(&cluster.root, &[brief]).await,
        };
        if matches!(who, Who::ExpiredKey | Who::ExpiredSession) {
            cluster.plain(&caller, "GET /bucket/app/key").await.ok();
        }
        cluster.clock.advance(Duration::from_secs(60));
        caller
    }

    pub(super) async fn send(&self, subject: Subject) -> Answer {
        let (operation, path) = match subject {
            Subject::Query(name, parameters) => return self.call(name, parameters).await,
            Subject::Service(operation) => (operation, "/"),
            Subject::Bucket(operation) if operation.name == "CreateBucket" => (operation, "/new"),
            Subject::Bucket(operation) if operation.name == "DeleteBucket" => (operation, "/empty"),
            Subject::Bucket(operation) => (operation, "/bucket"),
            Subject::Object(operation) => (operation, "/bucket/app/key"),
        };
        let (request, headers) = request_of(operation, path, &self.upload);
        self.cluster.send(&self.caller, &request, &headers, &body_of(operation)).await
    }

    async fn call(&self, name: &str, parameters: &[&str]) -> Answer {
        let subject = match name {
            "CreateUser" | "CreateGroup" | "CreateRole" => "new",
            "DeleteUser" | "DeleteGroup" | "DeleteRole" | "DeletePolicy" => "bare",
            _ => "target",
        };
        let trust = trusting("nobody");
        let key = self.target_key.as_ref().unwrap();
        let document =
            if name == "UpdateAssumeRolePolicy" { trust.clone() } else { policy(&["Allow * *"]) };
        let values = [
            ("UserName", subject),
            ("GroupName", subject),
            ("RoleName", subject),
            ("PolicyName", "p"),
            ("PolicyArn", &format!("arn:aws:iam::0:policy/{subject}")),
            ("PolicyDocument", &document),
            ("AssumeRolePolicyDocument", &trust),
            ("AccessKeyId", key.access_key_id()),
            ("Status", "Inactive"),
            ("Description", "text"),
            ("SetAsDefault", "true"),
            ("VersionId", "v1"),
            ("Url", "https://new"),
            ("ClientID", "client"),
            ("OpenIDConnectProviderArn", "arn:aws:iam::0:oidc-provider/target"),
        ];
        let values: Vec<_> = values.into_iter().filter(|it| parameters.contains(&it.0)).collect();
        self.cluster.call(&self.caller, name, &values).await
    }
}

/// The method and target of a valid request, and its headers.
pub(super) fn request_of(
    operation: &Operation,
    path: &str,
    upload: &str,
) -> (String, Vec<(&'static str, &'static str)>) {
    let target = match operation.subresource {
        "" => path.to_owned(),
        "events" => format!("{path}?events=s3%3AObjectCreated%3APut"),
        "list-type" => format!("{path}?list-type=2"),
        "uploadId" if operation.method == "PUT" => format!("{upload}&partNumber=2"),
        "uploadId" => upload.to_owned(),
        name => format!("{path}?{name}"),
    };
    let headers = [
        ("x-amz-copy-source", "bucket/app/key"),
        ("x-amz-metadata-directive", "REPLACE"),
        ("x-amz-object-attributes", "ETag"),
        ("x-amz-acl", "private"),
    ];
    let headers: Vec<_> = headers.into_iter().filter(|it| operation.takes_header(it.0)).collect();
    (format!("{} {target}", operation.method), headers)
}

pub(super) fn body_of(operation: &Operation) -> String {
    match (operation.body, operation.subresource) {
        (BodyKind::None | BodyKind::Copied, _) => String::new(),
        (BodyKind::Data, _) => "data".to_owned(),
        (BodyKind::Policy, _) => bucket_policy("bucket"),
        (_, "tagging") => tagging("c", "d"),
        (_, "replication") => super::replication::everything(),
        (_, "retention") => RETENTION.to_owned(),
        (_, "legal-hold") => "<LegalHold><Status>ON</Status></LegalHold>".to_owned(),
        (_, "delete") => "<Delete><Object><Key>app/key</Key></Object></Delete>".to_owned(),
        (_, "uploadId") => FIRST_PART.to_owned(),
        (_, name) => SETTINGS.iter().find(|it| it.0 == name).map_or("", |it| it.1).to_owned(),
    }
}

#[tokio::test]
async fn every_operation_is_allowed_or_denied_for_every_principal() {
    let mut counts = [0, 0];
    for who in EVERYONE {
        let mut scene = Scene::new(who).await;
        for subject in Subject::all() {
            let before = scene.cluster.catalog.snapshot();
            let case = (who, subject.name());
            let answer = scene.send(subject).await;
            let is_unchanged = scene.cluster.catalog.snapshot() == before;
            counts[usize::from(is_allowed(who, subject))] += 1;
            if is_allowed(who, subject) {
                assert!(answer.is_served(), "{case:?}: {answer:?}");
            } else {
                let expected = match who {
                    Who::ExpiredKey => "InvalidAccessKeyId",
                    Who::ExpiredSession => "ExpiredToken",
                    _ => "AccessDenied",
                };
                assert!(
                    answer.text.contains(&format!("<Code>{expected}<")),
                    "{case:?}: {answer:?}"
                );
                assert!(is_unchanged, "{case:?} was denied, and changed the catalog");
            }
            if !is_unchanged {
                scene = Scene::new(who).await;
            }
        }
    }
    println!("{} operations: {counts:?} cases denied and allowed", Subject::all().count());
}
