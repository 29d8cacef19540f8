//! Requests that show what a credential can do. Their effects are undone.

use dulse_s3_gateway::api::routes;
use serde_json::{Value, json};

use super::{
    history::History,
    mc, rows,
    steps::{ActorId, IAM_ARN, Id, Name, Place, Spelling, Token},
};
use crate::{
    accounts::OPERATIONS,
    gateway_tests::{
        matrix::{body_of, request_of},
        memory_gateway::{Answer, Caller, policy, trusting},
    },
};

/// The user and the group on which IAM's operations act. No step changes them.
pub(super) const TARGET: Name = "target";

#[derive(Clone, Copy, Debug)]
pub(super) enum Probe {
    S3(Name, Place),
    Iam(Name),
    Assume(Name, Spelling),
    SignIn(Name, Token),
}

impl Probe {
    pub(super) fn reading(place: Place) -> Self {
        Self::S3(if place.key.is_some() { "GetObject" } else { "ListObjectsV2" }, place)
    }

    pub(super) fn writing(place: Place) -> Self {
        Self::S3(if place.key.is_some() { "PutObject" } else { "CreateBucket" }, place)
    }

    pub(super) fn operation(self) -> Name {
        match self {
            Self::S3(name, _) | Self::Iam(name) => name,
            Self::Assume(..) => "AssumeRole",
            Self::SignIn(..) => "AssumeRoleWithWebIdentity",
        }
    }

    /// Every key may ask for its name, and for a session with its own permissions.
    pub(super) fn is_free(self) -> bool {
        matches!(self, Self::Iam("AssumeRole" | "GetCallerIdentity"))
    }
}

/// A request that fails after its authorization counts as allowed, so few settings have to exist.
fn is_allowed(answer: &Answer) -> bool {
    assert!(answer.status < 500 || answer.status == 501, "{answer:?}");
    !is_refusal(answer.status, &answer.text)
}

fn is_refusal(status: u16, text: &str) -> bool {
    status == 403
        || ["AccessDenied", "InvalidToken", "ExpiredToken", "InvalidIdentityToken"]
            .iter()
            .any(|code| text.contains(code))
}

impl History {
    pub(super) async fn can(&mut self, actor: ActorId, probe: Probe) -> bool {
        let before = self.cluster.catalog.snapshot();
        let answer = self.send(actor, probe).await;
        rows::revert(&self.cluster, &before).await;
        let is_allowed = match probe {
            Probe::S3("ListBuckets", place) => {
                answer.text.contains(&format!("<Name>{}<", place.bucket))
            }
            _ => is_allowed(&answer),
        };
        self.outcome.answers.insert((probe.operation(), is_allowed));
        self.outcome.probes += 1;
        is_allowed
    }

    pub(super) async fn send(&self, actor: ActorId, probe: Probe) -> Answer {
        let caller = &self.actors[actor].caller;
        match probe {
            Probe::S3(name, place) => self.send_s3(caller, name, place).await,
            Probe::Iam(name) => self.send_iam(caller, name).await,
            Probe::Assume(role, spelling) => {
                let arn = match spelling {
                    Spelling::Exact => Id::Role(role).arn(),
                    Spelling::UpperCase => format!("{IAM_ARN}:role/{}", role.to_uppercase()),
                    Spelling::WithPath => format!("{IAM_ARN}:role/path/{role}"),
                };
                self.cluster.call(caller, "AssumeRole", &[("RoleArn", &arn)]).await
            }
            Probe::SignIn(role, token) => {
                let arn = Id::Role(role).arn();
                let token = self.issuer.token(&self.cluster, claims(token));
                let parameters = [("RoleArn", &*arn), ("WebIdentityToken", &token)];
                self.cluster.call(&None, probe.operation(), &parameters).await
            }
        }
    }

    async fn send_s3(&self, caller: &Caller, name: Name, place: Place) -> Answer {
        let cluster = &self.cluster;
        let source = place.path();
        let operation = routes::operations().find(|it| it.name == name).unwrap();
        let path = match name {
            "ListBuckets" => "/".to_owned(),
            "DeleteObjects" => format!("/{}", place.bucket),
            _ => format!("/{source}"),
        };
        let upload = match operation.subresource {
            "uploadId" => cluster.begin_upload(&cluster.root, &path, &[]).await,
            _ => String::new(),
        };
        let (request, headers) = request_of(operation, &path, &upload);
        let headers: Vec<_> = headers
            .into_iter()
            .map(|(name, value)| (name, if name == "x-amz-copy-source" { &*source } else { value }))
            .collect();
        let body = body_of(operation).replace("app/key", place.key.unwrap_or_default());
        cluster.send(caller, &request, &headers, &body).await
    }

    async fn send_iam(&self, caller: &Caller, name: Name) -> Answer {
        let (_, parameters) = OPERATIONS.iter().find(|it| it.0 == name).unwrap();
        let values = parameters.iter().filter_map(|name| Some((*name, value_of(name)?)));
        let values: Vec<_> = values.collect();
        let values: Vec<_> = values.iter().map(|(name, value)| (*name, &**value)).collect();
        self.cluster.call(caller, name, &values).await
    }

    /// None unless `mc admin` can do the same.
    pub(super) async fn can_with_mc(&self, actor: ActorId, probe: Probe) -> Option<bool> {
        let caller = &self.actors[actor].caller;
        let (request, body) = mc_request(probe.operation()).filter(|_| caller.is_some())?;
        let before = self.cluster.catalog.snapshot();
        let (status, response) = mc::send(&self.cluster, caller, &request, &body).await;
        rows::revert(&self.cluster, &before).await;
        Some(!is_refusal(status, &response.to_string()))
    }
}

fn claims(Token { person, is_email_verified, group, is_distributed }: Token) -> Value {
    let email = format!("{person}@id.example");
    let mut claims = json!({"sub": person, "email": email, "email_verified": is_email_verified});
    if is_distributed {
        claims["_claim_names"] = json!({"groups": "elsewhere"});
    } else {
        claims["groups"] = group.into_iter().collect();
    }
    claims
}

/// None for an optional parameter.
fn value_of(parameter: &str) -> Option<String> {
    Some(match parameter {
        "UserName" | "GroupName" | "RoleName" | "PolicyName" | "AccessKeyId" | "ClientID" => {
            TARGET.to_owned()
        }
        "PolicyArn" => Id::Policy(TARGET).arn(),
        "OpenIDConnectProviderArn" => Id::Provider(TARGET).arn(),
        "PolicyDocument" => policy(&["Allow s3:GetObject other/*"]),
        "AssumeRolePolicyDocument" => trusting(TARGET),
        "Status" => "Inactive".to_owned(),
        "Url" => "https://other.example".to_owned(),
        _ => return None,
    })
}

fn mc_request(operation: &str) -> Option<(String, Value)> {
    let plain = |request: &str| (request.replace("NAME", TARGET), Value::Null);
    let members = |members: &[Name], is_remove: bool| {
        let body = json!({"group": TARGET, "members": members, "isRemove": is_remove});
        ("PUT update-group-members".to_owned(), body)
    };
    let association = |verb: &str, kind: &str| {
        (format!("POST idp/builtin/policy/{verb}"), json!({kind: TARGET, "policies": [TARGET]}))
    };
    Some(match operation {
        "ListUsers" => plain("GET list-users"),
        "GetUser" => plain("GET user-info?accessKey=NAME"),
        "CreateUser" => (
            plain("PUT add-user?accessKey=NAME").0,
            json!({"secretKey": "password", "status": "enabled"}),
        ),
        "DeleteUser" => plain("DELETE remove-user?accessKey=NAME"),
        "ListAccessKeys" => plain("GET list-service-accounts?user=NAME"),
        "CreateAccessKey" => ("PUT add-service-account".to_owned(), json!({"targetUser": TARGET})),
        "DeleteAccessKey" => plain("DELETE delete-service-account?accessKey=NAME"),
        "ListGroups" => plain("GET groups"),
        "GetGroup" => plain("GET group?group=NAME"),
        "DeleteGroup" => members(&[], true),
        "AddUserToGroup" => members(&[TARGET], false),
        "RemoveUserFromGroup" => members(&[TARGET], true),
        "ListPolicies" => plain("GET list-canned-policies"),
        "GetPolicy" => plain("GET info-canned-policy?name=NAME"),
        "CreatePolicy" => plain("PUT add-canned-policy?name=NAME"),
        "DeletePolicy" => plain("DELETE remove-canned-policy?name=NAME"),
        "ListEntitiesForPolicy" => plain("GET idp/builtin/policy-entities?policy=NAME"),
        "AttachUserPolicy" => association("attach", "user"),
        "DetachUserPolicy" => association("detach", "user"),
        "AttachGroupPolicy" => association("attach", "group"),
        "DetachGroupPolicy" => association("detach", "group"),
        _ => return None,
    })
}
