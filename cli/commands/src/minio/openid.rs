//! Translates MinIO's variables for the OpenID Connect provider whose tokens name their policies.
//!
//! A configuration that cannot be translated lets nobody sign in, and is named in a warning.

use dulse_s3::declaration::minio_webhook::parse_switch;
use serde_json::{Value, json};

use super::variables::Variables;

const OPENID: &str = "MINIO_IDENTITY_OPENID";
const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";
const ROLE: &str = "minio-openid";

struct Configuration {
    issuer: String,
    client_id: String,
    claim: String,
}

/// Builds the declaration of the OpenID Connect provider and its role. It is empty unless exactly
/// one provider is enabled.
pub(super) fn declaration(variables: &mut Variables) -> Value {
    let mut enabled = Vec::new();
    for suffix in variables.suffixes_of(&format!("{OPENID}_CONFIG_URL")) {
        match Configuration::take(variables, &suffix) {
            Ok(configuration) => enabled.extend(configuration),
            Err(cause) => {
                tracing::warn!("ignoring {OPENID}_CONFIG_URL{}: {cause}", suffix.escape_debug())
            }
        }
    }
    match &enabled[..] {
        [] => json!({}),
        [only] => only.declaration(),
        _ => {
            tracing::warn!(
                "ignoring every {OPENID}_CONFIG_URL: as in MinIO, only one can have a policy claim"
            );
            json!({})
        }
    }
}

impl Configuration {
    /// Takes the variables of the provider with this name suffix. None if the provider is disabled.
    fn take(variables: &mut Variables, suffix: &str) -> Result<Option<Self>, String> {
        let keys =
            ["ENABLE", "CONFIG_URL", "CLIENT_ID", "CLAIM_PREFIX", "CLAIM_NAME", "ROLE_POLICY"];
        let [enable, url, client_id, prefix, claim, role_policy] =
            keys.map(|key| variables.take(&format!("{OPENID}_{key}{suffix}")));
        if !parse_switch(enable.as_deref().unwrap_or("on"))? {
            return Ok(None);
        }
        // With a role policy, MinIO ignores the claim, so the claim must not select policies here
        // either.
        if role_policy.is_some() {
            return Err("its ROLE_POLICY would admit everyone who can get a token. Declare a role with a trust policy \
                        in the file of DULSE_S3_APPLY".to_owned());
        }
        let issuer = url.as_deref().and_then(|url| url.strip_suffix(DISCOVERY_PATH));
        Ok(Some(Self {
            issuer: issuer.ok_or(format!("it must end with {DISCOVERY_PATH}"))?.to_owned(),
            client_id: client_id.ok_or("its CLIENT_ID is not set")?,
            claim: prefix.unwrap_or_default() + claim.as_deref().unwrap_or("policy"),
        }))
    }

    /// Declares the provider and its role. The issuer is declared both with and without a trailing
    /// slash, because the discovery URL does not tell which is right and the provider may not be
    /// running yet. Only the one that the discovery document names gets keys.
    fn declaration(&self) -> Value {
        let providers = ["", "/"].map(|end| {
            json!({
                "url": format!("{}{end}", self.issuer),
                "audiences": [self.client_id],
                "policy-claim": self.claim,
                "policy-role": ROLE,
            })
        });
        let no_keys = json!({"Effect": "Deny", "Principal": "*", "Action": "sts:AssumeRole"});
        let trust = json!({"Version": "2012-10-17", "Statement": [no_keys]});
        let role = json!({"name": ROLE, "trust": trust, "max-session": "12h"});
        json!({"providers": providers, "roles": [role]})
    }
}
