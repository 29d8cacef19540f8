//! One change, as IAM's API, `mc admin`, the commands and `s3 apply` each express it.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{
    history::History,
    mc,
    policies::{BucketPolicy, Dialect, bucket_policy_text, trust_policy_text},
    rows::root_keys,
    steps::{Change, Id, Interface, Name, Rights},
};
use crate::{
    declaration::{
        Declaration, DeclaredBucket, DeclaredGroup, DeclaredPolicy, DeclaredProvider, DeclaredRole,
        DeclaredUser,
    },
    gateway_tests::memory_gateway::Answer,
};

/// The error is the reason of a refusal.
pub(super) type Reply<T = ()> = Result<T, String>;

pub(super) fn accepted(answer: Answer) -> Reply<Answer> {
    assert!(answer.status < 500, "{answer:?}");
    if answer.status < 300 { Ok(answer) } else { Err(answer.element("Message").to_owned()) }
}

impl History {
    /// None if the interface cannot express the change.
    pub(super) async fn submit(
        &self,
        id: Id,
        change: &Change,
        interface: Interface,
    ) -> Option<Reply> {
        match interface {
            Interface::Iam => self.by_iam(id, change).await,
            Interface::Mc => self.by_mc(id, change).await,
            Interface::Command => self.by_command(id, change).await,
            Interface::Apply => Some(self.apply(self.declaration(id, change)?).await),
        }
    }

    async fn by_iam(&self, id: Id, change: &Change) -> Option<Reply> {
        let kind = format!("{:?}", id.kind());
        let exists = self.ledger.identities.contains_key(&id);
        let (operation, mut values): (_, Vec<(_, String)>) = match (id, change) {
            (Id::User(_) | Id::Group(_), Change::Create(None)) => ("Create@", vec![]),
            (Id::Provider(_), Change::Delete) => ("DeleteOpenIDConnectProvider", vec![]),
            (Id::Policy(_), Change::Delete) => ("DeletePolicy", vec![]),
            (_, Change::Delete) => ("Delete@", vec![("Force", "true".into())]),
            (_, Change::Trust(it)) if exists => {
                ("UpdateAssumeRolePolicy", vec![("PolicyDocument", trust_policy_text(it))])
            }
            (_, Change::Trust(it)) => {
                let trust = ("AssumeRolePolicyDocument", trust_policy_text(it));
                ("CreateRole", [vec![trust], tag("dulse:groups-claim", "groups")].concat())
            }
            (_, Change::Document(it)) if it.dialect == Dialect::Minio => return None,
            (_, Change::Document(it)) if exists => (
                "CreatePolicyVersion",
                vec![("PolicyDocument", it.text()), ("SetAsDefault", "true".into())],
            ),
            (_, Change::Document(it)) => ("CreatePolicy", vec![("PolicyDocument", it.text())]),
            (_, &Change::Inline(name, Some(ref it))) => {
                ("Put@Policy", vec![("PolicyName", name.into()), ("PolicyDocument", it.text())])
            }
            (_, &Change::Inline(name, None)) => {
                ("Delete@Policy", vec![("PolicyName", name.into())])
            }
            (_, &Change::Attached(name, is_added)) => {
                let operation = if is_added { "Attach@Policy" } else { "Detach@Policy" };
                (operation, vec![("PolicyArn", Id::Policy(name).arn())])
            }
            (_, &Change::Member(group, is_added)) => {
                let operation = if is_added { "AddUserToGroup" } else { "RemoveUserFromGroup" };
                (operation, vec![("GroupName", group.into())])
            }
            (_, Change::MapGroup { theirs, ours }) => {
                ("TagRole", tag(&format!("dulse:group:{theirs}"), ours))
            }
            (_, Change::Create(_) | Change::Disabled(_)) => return None,
        };
        let subject = format!("{kind}Name");
        values.push(match id {
            Id::Provider(_) => ("OpenIDConnectProviderArn", id.arn()),
            Id::Policy(_) if exists => ("PolicyArn", id.arn()),
            _ => (&subject, id.name().into()),
        });
        let values: Vec<_> = values.iter().map(|(name, value)| (*name, &**value)).collect();
        let answer =
            self.cluster.call(&self.cluster.root, &operation.replace('@', &kind), &values).await;
        Some(accepted(answer).map(drop))
    }

    async fn by_mc(&self, id: Id, change: &Change) -> Option<Reply> {
        let plain = |request: String| (request, Value::Null);
        let members = |group: Name, members: &[Name], is_remove: bool| {
            let body = json!({"group": group, "members": members, "isRemove": is_remove});
            ("PUT update-group-members".to_owned(), body)
        };
        let (request, body) = match (id, change) {
            (Id::User(name), Change::Create(None)) => (
                format!("PUT add-user?accessKey={name}"),
                json!({"secretKey": self.new_secret(), "status": "enabled"}),
            ),
            (Id::User(name), Change::Delete) => {
                plain(format!("DELETE remove-user?accessKey={name}"))
            }
            (Id::User(name), Change::Member(group, is_added)) => members(group, &[name], !is_added),
            (Id::User(name), Change::Disabled(it)) => {
                plain(format!("PUT set-user-status?accessKey={name}&status={}", status(!it)))
            }
            (Id::Group(name), Change::Create(_)) => members(name, &[], false),
            (Id::Group(name), Change::Delete) => members(name, &[], true),
            (Id::Group(name), Change::Disabled(it)) => {
                plain(format!("PUT set-group-status?group={name}&status={}", status(!it)))
            }
            (Id::Policy(name), Change::Document(it)) if it.dialect == Dialect::Minio => {
                (format!("PUT add-canned-policy?name={name}"), it.json())
            }
            (Id::Policy(name), Change::Delete) => {
                plain(format!("DELETE remove-canned-policy?name={name}"))
            }
            (Id::User(_) | Id::Group(_), Change::Attached(policy, true)) => {
                return Some(self.associate("attach", id, policy).await);
            }
            (Id::User(_) | Id::Group(_), Change::Attached(policy, false)) => {
                return self.detach_by_mc(id, policy).await;
            }
            _ => return None,
        };
        Some(self.mc(&request, &body).await)
    }

    async fn associate(&self, verb: &str, holder: Id, policy: Name) -> Reply {
        let body = json!({holder.kind().to_string(): holder.name(), "policies": [policy]});
        self.mc(&format!("POST idp/builtin/policy/{verb}"), &body).await
    }

    /// An operator uses MinIO's name for a policy, unless that is refused. None if two attachments have that name.
    async fn detach_by_mc(&self, holder: Id, policy: Name) -> Option<Reply> {
        let identities = &self.ledger.identities;
        let on_minio = |name: Name| identities[&Id::Policy(name)].former_name.unwrap_or(name);
        if identities[&holder]
            .attached
            .iter()
            .any(|it| *it != policy && on_minio(it) == on_minio(policy))
        {
            return None;
        }
        match self.associate("detach", holder, on_minio(policy)).await {
            Ok(()) => Some(Ok(())),
            Err(_) => Some(self.associate("detach", holder, policy).await),
        }
    }

    /// Succeeds when `mc` would.
    pub(super) async fn mc(&self, request: &str, body: &Value) -> Reply {
        let (status, response) = mc::send(&self.cluster, &self.cluster.root, request, body).await;
        if status < 300 || response["Code"] == "XMinioAdminPolicyChangeAlreadyApplied" {
            Ok(())
        } else {
            Err(response["Message"].to_string())
        }
    }

    async fn by_command(&self, id: Id, change: &Change) -> Option<Reply> {
        let admin = &self.cluster.admin;
        let kind = id.kind();
        let name = id.name();
        let result = match (id, change) {
            (Id::User(_), Change::Create(rights)) => {
                let rights = rights.map(|rights| match rights {
                    Rights::OwnBuckets => Vec::new(),
                    Rights::On(bucket, permission) => vec![(bucket.to_owned(), permission)],
                });
                admin.create_user(name, rights, None).await
            }
            (Id::User(_), Change::Inline(label, Some(it))) => {
                admin.put_policy(name, label, &it.text()).await
            }
            (Id::User(_), Change::Inline(label, None)) => admin.delete_policy(name, label).await,
            (_, Change::Delete) => admin.delete_identity(kind, name).await,
            (_, Change::Attached(policy, it)) => admin.set_attached(kind, name, policy, *it).await,
            (_, Change::Member(group, it)) => admin.set_member(group, name, *it).await,
            (_, Change::Disabled(it)) => admin.set_disabled(kind, name, *it).await,
            _ => return None,
        };
        Some(result.map_err(|problem| problem.message))
    }

    /// Declares the identity as it is after the change.
    fn declaration(&self, id: Id, change: &Change) -> Option<Declaration> {
        let mut ledger = self.ledger.clone();
        ledger.record(id, change, self.now);
        let wanted = ledger.identities.get(&id)?;
        let name = id.name().to_owned();
        let owned = |names: &BTreeSet<Name>| Some(names.iter().map(|it| it.to_string()).collect());
        let policies =
            Some(wanted.inline.iter().map(|(name, it)| (name.to_string(), it.text())).collect());
        let managed_policies = owned(&wanted.attached);
        let mut all = Declaration::default();
        match (id, change) {
            (
                _,
                Change::Disabled(_)
                | Change::MapGroup { .. }
                | Change::Create(Some(Rights::OwnBuckets)),
            ) => return None,
            (Id::Policy(_), Change::Document(it)) if it.dialect == Dialect::Aws => {
                all.policies.push(DeclaredPolicy { name, document: it.text() })
            }
            (Id::Policy(_), _) => return None,
            (Id::User(_), _) => {
                let permissions = match wanted.rights {
                    Some(Rights::On(bucket, it)) => Some([(bucket.to_owned(), it)].into()),
                    _ => None,
                };
                let groups = owned(&wanted.groups);
                all.users.push(DeclaredUser {
                    name,
                    permissions,
                    policies,
                    managed_policies,
                    groups,
                    ..DeclaredUser::default()
                });
            }
            (Id::Group(_), _) => {
                all.groups.push(DeclaredGroup { name, policies, managed_policies })
            }
            (Id::Role(_), _) => all.roles.push(DeclaredRole {
                name,
                trust: matches!(change, Change::Trust(_))
                    .then(|| trust_policy_text(&wanted.trust.value)),
                groups_claim: Some("groups".to_owned()),
                policies,
                managed_policies,
                ..DeclaredRole::default()
            }),
            (Id::Provider(_), _) => all.providers.push(DeclaredProvider {
                url: self.issuer.url.clone(),
                audiences: Some(["dulse".to_owned()].into()),
                keys: Some(json!({"keys": [self.issuer.jwk()]}).to_string()),
                ..DeclaredProvider::default()
            }),
        }
        Some(all)
    }

    pub(super) async fn apply(&self, mut declaration: Declaration) -> Reply {
        declaration.root_key = Some(root_keys(self.ledger.root_key));
        self.cluster.admin.apply(&declaration, false, drop).await.map_err(|problem| problem.message)
    }

    pub(super) async fn submit_bucket_policy(
        &self,
        bucket: Name,
        policy: &BucketPolicy,
        interface: Interface,
    ) -> Reply {
        let (method, text) = if policy.is_empty() {
            ("DELETE", String::new())
        } else {
            ("PUT", bucket_policy_text(policy))
        };
        if interface == Interface::Apply {
            let bucket = DeclaredBucket {
                name: bucket.to_owned(),
                policy: Some(text),
                ..DeclaredBucket::default()
            };
            return self
                .apply(Declaration { buckets: vec![bucket], ..Declaration::default() })
                .await;
        }
        let request = format!("{method} /{bucket}?policy");
        accepted(self.cluster.send(&self.cluster.root, &request, &[], &text).await).map(drop)
    }
}

pub(super) fn status(is_enabled: bool) -> Name {
    if is_enabled { "enabled" } else { "disabled" }
}

fn tag(key: &str, value: &str) -> Vec<(Name, String)> {
    vec![("Tags.member.1.Key", key.to_owned()), ("Tags.member.1.Value", value.to_owned())]
}
