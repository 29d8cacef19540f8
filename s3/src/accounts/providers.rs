//! The IAM operations on OpenID Connect providers.

use dulse_s3_gateway::api::{errors::S3Result, request::origin::format_time, response::xml::Xml};
use dulse_s3_store::{
    auth::{
        policy::{action::Action, arn::iam_arn},
        providers,
        registry::{self, CONSOLE_TAGS},
    },
    metadata::access::identity::{IdentityKind, Provider},
};

use super::{
    call::{Call, unhandled},
    elements::{list, plain},
    tags,
};

const KIND: IdentityKind = IdentityKind::Provider;

pub(super) async fn perform(call: &Call<'_>, action: Action, name: &str) -> S3Result<Xml> {
    let store = call.store();
    let mut xml = Xml::default();
    match action {
        Action::ListOpenIDConnectProviders => {
            let members =
                registry::all::<Provider>(store, KIND).await?.into_iter().map(|(name, _)| {
                    let mut xml = Xml::default();
                    xml.text("Arn", &iam_arn(KIND, &name));
                    xml
                });
            xml = list("OpenIDConnectProviderList", members);
        }
        Action::CreateOpenIDConnectProvider => {
            let provider = Provider {
                audiences: call.list("ClientIDList")?,
                thumbprints: call.list("ThumbprintList")?,
                tags: tags::of_new(call, Action::TagOpenIDConnectProvider, KIND, name)?,
                ..providers::draft(store, call.required("Url")?)
            };
            providers::create(store, &provider).await?;
            xml.text("OpenIDConnectProviderArn", &iam_arn(KIND, name))
                .append(&tags::element(&provider.tags));
        }
        Action::GetOpenIDConnectProvider => {
            let provider: Provider = registry::require(store, KIND, name).await?;
            // AWS returns the URL without `https://`, the only scheme that it accepts.
            xml.text("Url", provider.url.strip_prefix("https://").unwrap_or(&provider.url))
                .append(&list("ClientIDList", provider.audiences.iter().map(|it| plain(it))))
                .append(&list("ThumbprintList", provider.thumbprints.iter().map(|it| plain(it))))
                .text("CreateDate", &format_time(provider.created_ms))
                .append(&tags::element(&provider.tags));
        }
        Action::DeleteOpenIDConnectProvider => providers::delete(store, name).await?,
        Action::AddClientIDToOpenIDConnectProvider => {
            let audience = call.required("ClientID")?;
            providers::edit(store, name, |it| _ = it.audiences.insert(audience.to_owned())).await?;
        }
        Action::RemoveClientIDFromOpenIDConnectProvider => {
            let audience = call.required("ClientID")?;
            providers::edit(store, name, |it| _ = it.audiences.remove(audience)).await?;
        }
        Action::UpdateOpenIDConnectProviderThumbprint => {
            let thumbprints: Vec<_> = call.list("ThumbprintList")?;
            providers::edit(store, name, |it| it.thumbprints.clone_from(&thumbprints)).await?;
        }
        _ => return Err(unhandled(action).into()),
    }
    Ok(xml)
}

/// Lists the providers that the console can sign in with. The list needs no authentication, because
/// a browser reveals all of it during a sign-in anyway.
pub(super) async fn list_for_sign_in(call: &Call<'_>) -> S3Result<Xml> {
    let providers = registry::all::<Provider>(call.store(), KIND).await?;
    let members = providers.iter().filter_map(|(_, provider)| {
        let [client_id, role] = CONSOLE_TAGS.map(|tag| provider.tags.get(tag));
        let mut xml = Xml::default();
        xml.text("Issuer", &provider.url)
            .text("ClientId", client_id?)
            .text("RoleArn", &iam_arn(IdentityKind::Role, role?));
        Some(xml)
    });
    Ok(list("Providers", members))
}
