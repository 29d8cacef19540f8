//! Reads MinIO's identities from its data directory, with the result that a running MinIO would
//! export.

use std::collections::BTreeMap;

use base64::{
    Engine,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use dulse_s3_minio::Drive;
use dulse_s3_store::{
    auth::built_in_policies,
    metadata::access::{access_keys::Keys, identity::Dialect},
};
use ring::hmac;
use serde::Deserialize;
use serde_json::Value;

use super::archive::{Archive, ServiceAccount, User};

/// The service account with which MinIO's site replication writes to this server. It is not
/// imported.
const SITE_REPLICATOR: &str = "site-replicator-0";

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Credentials {
    secret_key: String,
    status: String,
    parent_user: String,
    /// The JWT whose claims include a service account's policy.
    session_token: String,
    expiration: Option<String>,
    name: String,
    description: String,
}

impl Credentials {
    fn of(document: &Value) -> Option<Self> {
        let credentials = Self::deserialize(&document["credentials"]).ok()?;
        let status = if credentials.status == "off" { "off" } else { "on" }.to_owned();
        Some(Self { status, ..credentials })
    }
}

/// Reads all identities from the drive. Fails if any document is unreadable, because that document
/// might have denied access.
pub(super) async fn read(drive: &Drive, root: Option<&Keys>) -> Result<Archive, String> {
    let drive = drive.clone();
    let documents = tokio::task::spawn_blocking(move || drive.identities()).await;
    let documents = documents.map_err(|error| error.to_string())?;
    convert(&documents.map_err(|error| format!("cannot read MinIO's users: {error}"))?, root)
}

fn convert(documents: &BTreeMap<String, String>, root: Option<&Keys>) -> Result<Archive, String> {
    let mut archive = Archive::default();
    for (key, json) in documents {
        // Omit the parser's message, which may quote a secret.
        add(&mut archive, key, json, root)
            .ok_or_else(|| format!("cannot read MinIO's users: {key:?} has unexpected JSON"))?;
    }
    archive.service_accounts.remove(SITE_REPLICATOR);
    // MinIO stores a built-in policy only once it is edited.
    let mappings = archive.user_policies.values().chain(archive.group_policies.values());
    for name in mappings.flat_map(|it| it.policy.split(',')).map(str::trim) {
        if let Some(policy) =
            built_in_policies::find(name).filter(|it| it.dialect == Dialect::Minio)
        {
            let document = serde_json::from_str(&policy.document).map_err(|it| it.to_string())?;
            archive.policies.entry(name.to_owned()).or_insert(document);
        }
    }
    Ok(archive)
}

fn add(archive: &mut Archive, key: &str, json: &str, root: Option<&Keys>) -> Option<()> {
    let document: Value = serde_json::from_str(json).ok()?;
    let name = |start, end| Some(key.strip_prefix(start)?.strip_suffix(end)?.to_owned());
    if let Some(name) = name("policies/", "/policy.json") {
        // Older releases store the bare policy.
        archive.policies.insert(name, document.get("Policy").unwrap_or(&document).clone());
    } else if let Some(name) = name("users/", "/identity.json") {
        let Credentials { secret_key, status, .. } = Credentials::of(&document)?;
        archive.users.insert(name, User { secret_key, status });
    } else if let Some(name) = name("service-accounts/", "/identity.json") {
        archive.service_accounts.insert(name, service_account(Credentials::of(&document)?, root)?);
    } else if let Some(name) = name("groups/", "/members.json") {
        archive.groups.insert(name, serde_json::from_value(document).ok()?);
    } else if let Some(name) = name("policydb/users/", ".json") {
        archive.user_policies.insert(name, serde_json::from_value(document).ok()?);
    } else {
        let name = name("policydb/groups/", ".json")?;
        archive.group_policies.insert(name, serde_json::from_value(document).ok()?);
    }
    Some(())
}

fn service_account(credentials: Credentials, root: Option<&Keys>) -> Option<ServiceAccount> {
    let (signed, signature) = credentials.session_token.rsplit_once('.')?;
    let signature = URL_SAFE_NO_PAD.decode(signature).ok()?;
    let has_signed = |secret: &str| {
        let key = hmac::Key::new(hmac::HMAC_SHA512, secret.as_bytes());
        hmac::verify(&key, signed.as_bytes(), &signature).is_ok()
    };
    // Older MinIO releases sign with the root's secret key, so changing that key revokes their
    // service accounts.
    let is_verified =
        has_signed(&credentials.secret_key) || root.is_some_and(|it| has_signed(&it.secret_key));
    let claims = URL_SAFE_NO_PAD.decode(signed.split_once('.')?.1).ok()?;
    let claims: Value = serde_json::from_slice(&claims).ok()?;
    let session_policy = match (claims["sa-policy"].as_str()?, claims.get("sessionPolicy")) {
        ("inherited-policy", _) | (_, None) => Value::Null,
        (_, Some(policy)) => {
            serde_json::from_slice(&STANDARD.decode(policy.as_str()?).ok()?).ok()?
        }
    };
    let Credentials { secret_key, status, parent_user, expiration, name, description, .. } =
        credentials;
    Some(ServiceAccount {
        parent: parent_user,
        secret_key,
        status,
        session_policy,
        name,
        description,
        expiration,
        is_unverified: !is_verified,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_service_account_that_a_former_root_key_signed_stays_revoked() {
        let signed =
            format!("e30.{}", URL_SAFE_NO_PAD.encode(r#"{"sa-policy":"inherited-policy"}"#));
        let signature =
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA512, b"former"), signed.as_bytes());
        let token = format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature));
        let json = json!({"credentials": {"secretKey": "own", "sessionToken": token}}).to_string();
        let documents = [("service-accounts/key/identity.json".to_owned(), json)].into();
        let is_unverified = |secret: &str| {
            let root = Keys { access_key: "root".to_owned(), secret_key: secret.to_owned() };
            convert(&documents, Some(&root)).unwrap().service_accounts["key"].is_unverified
        };
        assert!(is_unverified("present") && !is_unverified("former"));
    }
}
