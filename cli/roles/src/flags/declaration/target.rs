//! The format of a target in a declaration. Its keys are the flags of `dulse s3 target add`, and
//! keys for another kind of target are refused.

use std::{env, path::PathBuf};

use dulse_s3::{DeclaredTarget, S3Endpoint, TargetEndpoint, TargetSettings};
use serde::Deserialize;

use crate::flags::{missing_unit, parse_bytes};

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct TargetEntry {
    pub(super) name: String,
    webhook: Option<String>,
    nats: Option<String>,
    subject: Option<String>,
    nats_user: Option<String>,
    s3: Option<String>,
    bucket: Option<String>,
    destination_bucket: Option<String>,
    access_key: Option<String>,
    secret_key_file: Option<PathBuf>,
    region: Option<String>,
    rate: Option<String>,
    token_file: Option<PathBuf>,
    token_variable: Option<String>,
    ca_file: Option<PathBuf>,
    #[serde(default)]
    users: Vec<String>,
    max_backlog: Option<u64>,
    when_full: Option<WhenFull>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum WhenFull {
    Drop,
    Refuse,
}

impl TargetEntry {
    pub(super) fn resolve(
        self,
        read: impl Fn(PathBuf) -> Result<String, String>,
    ) -> Result<DeclaredTarget, String> {
        let mut settings = TargetSettings::new(self.endpoint()?);
        self.refuse_stray_keys()?;
        settings.certificates = self.ca_file.map(&read).transpose()?;
        settings.users = self.users;
        settings.max_backlog = self.max_backlog.unwrap_or(settings.max_backlog);
        settings.refuses_when_full = matches!(self.when_full, Some(WhenFull::Refuse));
        let mut target = DeclaredTarget::new(self.name, settings);
        target.token = match (self.token_file.or(self.secret_key_file), self.token_variable) {
            (Some(_), Some(_)) => {
                return Err("give token-file or token-variable, not both".to_owned());
            }
            // The message omits the variable's name, because the token may have been pasted in its
            // place.
            (None, Some(name)) => {
                Some(env::var(name).map_err(|_| "token-variable names no variable that is set")?)
            }
            (file, None) => file.map(&read).transpose()?,
        };
        if self.nats_user.is_some() && target.token.is_none() {
            return Err("nats-user requires a token, which is its password".to_owned());
        }
        Ok(target)
    }

    fn endpoint(&self) -> Result<TargetEndpoint, String> {
        match (self.webhook.clone(), self.nats.clone(), self.s3.clone()) {
            (Some(url), None, None) => Ok(TargetEndpoint::Webhook { url }),
            (None, Some(url), None) => {
                let subject = self.subject.clone().ok_or("nats requires subject")?;
                Ok(TargetEndpoint::Nats { url, subject, user: self.nats_user.clone() })
            }
            (None, None, Some(url)) => self.s3_endpoint(url).map(TargetEndpoint::S3),
            _ => Err("give exactly one of webhook, nats and s3".to_owned()),
        }
    }

    fn s3_endpoint(&self, url: String) -> Result<S3Endpoint, String> {
        let (Some(bucket), Some(access_key), Some(_)) =
            (&self.bucket, &self.access_key, &self.secret_key_file)
        else {
            return Err("s3 requires bucket, access-key and secret-key-file".to_owned());
        };
        let mut endpoint = S3Endpoint {
            url,
            source_bucket: bucket.clone(),
            bucket: self.destination_bucket.as_ref().unwrap_or(bucket).clone(),
            access_key: access_key.clone(),
            region: self.region.clone(),
            ..S3Endpoint::default()
        };
        if let Some(warning) = self.rate.as_deref().and_then(|rate| missing_unit("rate", rate)) {
            tracing::warn!("{warning}");
        }
        endpoint.rate = self.rate.as_deref().map(parse_bytes).transpose()?;
        Ok(endpoint)
    }

    fn refuse_stray_keys(&self) -> Result<(), String> {
        let is_nats = self.nats.is_some();
        let is_s3 = self.s3.is_some();
        let keys = [
            ("subject", self.subject.is_some(), is_nats),
            ("nats-user", self.nats_user.is_some(), is_nats),
            ("bucket", self.bucket.is_some(), is_s3),
            ("destination-bucket", self.destination_bucket.is_some(), is_s3),
            ("access-key", self.access_key.is_some(), is_s3),
            ("secret-key-file", self.secret_key_file.is_some(), is_s3),
            ("region", self.region.is_some(), is_s3),
            ("rate", self.rate.is_some(), is_s3),
            ("token-file", self.token_file.is_some(), !is_s3),
            ("token-variable", self.token_variable.is_some(), !is_s3),
            ("max-backlog", self.max_backlog.is_some(), !is_s3),
            ("when-full", self.when_full.is_some(), !is_s3),
        ];
        match keys.iter().find(|(_, is_given, applies)| *is_given && !applies) {
            Some((key, ..)) => Err(format!("{key} does not apply to this kind of target")),
            None => Ok(()),
        }
    }
}
