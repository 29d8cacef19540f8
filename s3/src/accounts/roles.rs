//! The IAM operations that only roles have.

use std::iter;

use dulse_s3_gateway::api::{errors::S3Result, request::origin::format_time, response::xml::Xml};
use dulse_s3_store::{
    auth::{
        self,
        policy::{action::Action, arn::iam_arn, trust::TrustPolicy},
        role_sessions::role_id,
        roles::{self, MAX_SESSION_SECS, RoleChange},
    },
    error::Error,
    metadata::access::identity::{Entity, IdentityKind::Role},
};

use super::{
    call::Call,
    elements::{document, page, page_of_rows, wrapped},
    entities, tags,
};

pub(super) async fn perform(call: &Call<'_>, action: Action, name: &str) -> S3Result<Xml> {
    let role = match action {
        Action::ListRoles => return page_of_rows(call, (Role, "Roles"), describe).await,
        Action::GetRole => call.entity(Role, name).await?,
        Action::CreateRole => {
            let change = change(call, Some(call.required("AssumeRolePolicyDocument")?)).await?;
            let tags = tags::of_new(call, Action::TagRole, Role, name)?;
            roles::create(
                call.store(),
                name,
                Entity { tags, ..auth::entities::blank(call.store()) },
                change,
            )
            .await?
        }
        Action::UpdateRoleDescription => {
            call.required("Description")?;
            roles::update(call.store(), name, change(call, None).await?).await?
        }
        Action::UpdateRole | Action::UpdateAssumeRolePolicy => {
            let trust = (action != Action::UpdateRole)
                .then(|| call.required("PolicyDocument"))
                .transpose()?;
            roles::update(call.store(), name, change(call, trust).await?).await?;
            return Ok(Xml::default());
        }
        Action::ListInstanceProfilesForRole => {
            call.entity(Role, name).await?;
            return page(call, "InstanceProfiles", iter::empty());
        }
        _ => return entities::perform(call, action, (Role, name)).await,
    };
    Ok(wrapped("Role", describe(name, &role).append(&tags::element(&role.tags))))
}

async fn change<'a>(call: &'a Call<'_>, trust: Option<&'a str>) -> S3Result<RoleChange<'a>> {
    if let Some(text) = trust {
        for user in TrustPolicy::parse(text).map_err(Error::MalformedPolicy)?.denied_users() {
            call.gateway.identities.require_denied_user(call.store(), user).await?;
        }
    }
    let max_session_secs = call.number("MaxSessionDuration", *MAX_SESSION_SECS.end())?;
    Ok(RoleChange { trust, max_session_secs, description: call.optional("Description") })
}

/// Builds the XML that describes a role. `Notice` is a dulse extension.
fn describe(name: &str, role: &Entity) -> Xml {
    let mut xml = Xml::default();
    xml.text("Path", "/")
        .text("RoleName", name)
        .text("RoleId", &role_id(role.id))
        .text("Arn", &iam_arn(Role, name))
        .text("CreateDate", &format_time(role.created_ms));
    if let Some(settings) = &role.role {
        xml.append(&document("AssumeRolePolicyDocument", &settings.trust))
            .optional("Description", Some(&settings.description).filter(|text| !text.is_empty()))
            .value("MaxSessionDuration", settings.max_session_secs);
    }
    for notice in roles::notices(role) {
        xml.text("Notice", &notice);
    }
    xml
}
