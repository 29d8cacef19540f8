//! The IAM operations on managed policies.

use dulse_s3_gateway::api::{errors::S3Result, request::origin::format_time, response::xml::Xml};
use dulse_s3_store::{
    auth::{
        built_in_policies,
        managed_policies::{self, PolicyHolder},
        policy::{action::Action, arn::iam_arn},
    },
    error::{AccountFault, Error},
    metadata::access::identity::{
        Dialect,
        IdentityKind::{self, Policy},
        ManagedPolicy,
    },
};

use super::{
    call::{Call, invalid, unhandled},
    elements::{capitalized, cut, document, list, page, wrapped},
    tags,
};

/// The values of `PolicyUsageFilter`. dulse has no permissions boundaries, so the second value
/// matches nothing.
const USAGES: [&str; 2] = ["PermissionsPolicy", "PermissionsBoundary"];

/// The ARN of a managed policy. As on AWS, built-in policies belong to the account `aws`.
pub(super) fn policy_arn(name: &str) -> String {
    match built_in_policies::find(name) {
        Some(_) => format!("arn:aws:iam::aws:policy/{name}"),
        None => iam_arn(Policy, name),
    }
}

pub(super) async fn perform(call: &Call<'_>, action: Action, name: &str) -> S3Result<Xml> {
    let store = call.store();
    match action {
        Action::ListPolicies => list_policies(call).await,
        Action::CreatePolicy => {
            let mut policy =
                managed_policies::draft(store, call.required("PolicyDocument")?, Dialect::Aws);
            policy.tags = tags::of_new(call, Action::TagPolicy, Policy, name)?;
            call.optional("Description").unwrap_or_default().clone_into(&mut policy.description);
            managed_policies::create(store, name, &policy).await?;
            Ok(policy_element(name, &policy, &[]))
        }
        Action::GetPolicy => {
            let policy = managed_policies::require(store, name).await?;
            Ok(policy_element(name, &policy, &managed_policies::holders(store).await?))
        }
        Action::DeletePolicy => {
            Ok(managed_policies::delete(store, name).await.map(|()| Xml::default())?)
        }
        Action::ListPolicyVersions => {
            let policy = managed_policies::require(store, name).await?;
            page(call, "Versions", [(version_id(&policy), describe_version(&policy))].into_iter())
        }
        Action::CreatePolicyVersion => {
            if call.optional("SetAsDefault") != Some("true") {
                return Err(invalid(
                    "SetAsDefault must be true: only a policy's current version is kept".to_owned(),
                ));
            }
            let policy =
                managed_policies::replace(store, name, call.required("PolicyDocument")?, None)
                    .await?;
            Ok(wrapped("PolicyVersion", &describe_version(&policy)))
        }
        Action::GetPolicyVersion => {
            let policy = managed_policies::require(store, name).await?;
            let wanted = call.required("VersionId")?;
            if wanted != version_id(&policy) {
                let message = format!(
                    "only the current version of a policy is kept: {}",
                    version_id(&policy)
                );
                return Err(Error::Account(AccountFault::NotFound, message).into());
            }
            Ok(wrapped(
                "PolicyVersion",
                document("Document", &policy.document).append(&describe_version(&policy)),
            ))
        }
        Action::ListEntitiesForPolicy => list_holders(call, name).await,
        _ => Err(unhandled(action).into()),
    }
}

async fn list_policies(call: &Call<'_>) -> S3Result<Xml> {
    let scope = call.choice("Scope", &["All", "AWS", "Local"])?;
    let only_attached = call.choice("OnlyAttached", &["false", "true"])? == "true";
    let is_boundary = call.choice("PolicyUsageFilter", &USAGES)? != USAGES[0];
    let holders = managed_policies::holders(call.store()).await?;
    let mut policies = managed_policies::all(call.store()).await?;
    policies.retain(|(name, policy)| {
        let is_in_scope = scope == "All" || (scope == "AWS") == (policy.id == 0);
        is_in_scope && !is_boundary && (!only_attached || attachments(name, &holders) > 0)
    });
    let (policies, end) = cut(call, policies.iter().map(|entry| (entry.0.clone(), entry)))?;
    let mut xml = list(
        "Policies",
        policies.into_iter().map(|(name, policy)| describe(name, policy, &holders)),
    );
    xml.append(&end);
    Ok(xml)
}

async fn list_holders(call: &Call<'_>, policy: &str) -> S3Result<Xml> {
    managed_policies::require(call.store(), policy).await?;
    let filter = call.choice("EntityFilter", &["All", "User", "Group", "Role"])?;
    let is_boundary = call.choice("PolicyUsageFilter", &USAGES)? != USAGES[0];
    let mut holders = managed_policies::holders(call.store()).await?;
    holders.retain(|it| {
        it.entity.attached.contains(policy)
            && !is_boundary
            && ["All", capitalized(it.kind)].contains(&filter)
    });
    let marked =
        holders.iter().map(|holder| (format!("{}/{}", holder.kind as u8, holder.name), holder));
    let (holders, end) = cut(call, marked)?;
    let mut xml = Xml::default();
    for kind in IdentityKind::ENTITIES {
        let members = holders.iter().filter(|holder| holder.kind == kind).map(|holder| {
            let mut xml = Xml::default();
            xml.text(&format!("{}Name", capitalized(kind)), &holder.name);
            xml
        });
        xml.append(&list(&format!("Policy{}s", capitalized(kind)), members));
    }
    xml.append(&end);
    Ok(xml)
}

fn attachments(name: &str, holders: &[PolicyHolder]) -> usize {
    holders.iter().filter(|holder| holder.entity.attached.contains(name)).count()
}

fn policy_element(name: &str, policy: &ManagedPolicy, holders: &[PolicyHolder]) -> Xml {
    wrapped("Policy", describe(name, policy, holders).append(&tags::element(&policy.tags)))
}

/// Builds the XML that describes a managed policy. `Dialect` is a dulse extension.
fn describe(name: &str, policy: &ManagedPolicy, holders: &[PolicyHolder]) -> Xml {
    let mut xml = Xml::default();
    xml.text("PolicyName", name)
        .value("PolicyId", format_args!("ANPA{:016X}", policy.id))
        .text("Arn", &policy_arn(name))
        .text("Path", "/")
        .text("DefaultVersionId", &version_id(policy))
        .value("AttachmentCount", attachments(name, holders))
        .value("IsAttachable", true)
        .optional("Description", Some(&policy.description).filter(|text| !text.is_empty()))
        .text("CreateDate", &format_time(policy.created_ms))
        .text("UpdateDate", &format_time(policy.updated_ms))
        .optional("Dialect", (policy.dialect == Dialect::Minio).then_some("MinIO"));
    xml
}

fn version_id(policy: &ManagedPolicy) -> String {
    format!("v{}", policy.version)
}

fn describe_version(policy: &ManagedPolicy) -> Xml {
    let mut xml = Xml::default();
    xml.text("VersionId", &version_id(policy))
        .value("IsDefaultVersion", true)
        .text("CreateDate", &format_time(policy.updated_ms));
    xml
}
