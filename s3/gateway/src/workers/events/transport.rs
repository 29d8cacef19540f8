//! The connection to an event target of any kind. Errors are messages for the operator, and never
//! contain the token.

use dulse_s3_store::metadata::{
    encryption::{keyring::Keyring, secret_keys::Owner},
    events::targets::{Target, TargetEndpoint, TargetSettings},
};

use super::{
    failure::{Failure, within_limit},
    nats::Nats,
    webhook::Webhook,
};

pub enum Transport {
    Webhook(Box<Webhook>),
    Nats(Box<Nats>),
}

impl Transport {
    /// Creates a transport after validating the settings. It does not connect yet.
    pub fn new(settings: &TargetSettings, token: Option<&str>) -> Result<Self, String> {
        let certificates = settings.certificates.as_deref();
        Ok(match &settings.endpoint {
            TargetEndpoint::Webhook { url } => {
                Self::Webhook(Box::new(Webhook::new(url, token, certificates)?))
            }
            TargetEndpoint::Nats { url, subject, user } => {
                Self::Nats(Box::new(Nats::new(url, subject, user.as_deref(), token, certificates)?))
            }
            _ => return Err("an S3 target takes no events".to_owned()),
        })
    }

    pub fn open(keyring: &Keyring, name: &str, target: &Target) -> Result<Self, String> {
        let token =
            target.token.as_ref().map(|token| token.open(keyring, Owner::Target(name))).transpose();
        Self::new(&target.settings, token.map_err(|error| error.to_string())?.as_deref())
    }

    /// Whether the target has ever responded, even with an error.
    pub(super) fn has_responded(&self) -> bool {
        match self {
            Self::Webhook(webhook) => webhook.has_responded(),
            Self::Nats(nats) => nats.has_responded(),
        }
    }

    /// Sends a message, and succeeds once the target has acknowledged it. A retry must use the same
    /// `id`.
    pub async fn send(&self, id: &str, message: Vec<u8>) -> Result<(), Failure> {
        match self {
            Self::Webhook(webhook) => within_limit(webhook.post(message)).await,
            Self::Nats(nats) => Box::pin(nats.publish(id, message)).await,
        }
    }
}
