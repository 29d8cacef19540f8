//! The operator's interface to event and replication targets. Tenants cannot reach it, so no tenant
//! can make a gateway call a URL.

use std::{sync::Arc, time::Duration};

use dulse_catalog::{Catalog, Problem};
use dulse_s3_gateway::workers::{
    events::{
        message::{REGION, test_message},
        status,
        transport::Transport,
    },
    replication::{
        check::{self, ReplicationReport},
        destination::CopyError,
        remote_bucket::RemoteBucket,
    },
};
use dulse_s3_store::{
    auth::policy::arn::ACCOUNT,
    error::Error,
    metadata::{
        encryption::key_file::KeyFile,
        events::{
            subscriptions,
            targets::{self, Pause, S3Endpoint, Target, TargetSettings},
        },
        store::Store,
    },
};
use dulse_shared::{clock::Clock, wire::EventTargetStatus};
use rand::{SeedableRng, rngs::StdRng};
use serde::Serialize;

use crate::declaration::validate_target;

/// A target and its queue, without its token. It serializes as `dulse s3 target list --json` prints it.
#[derive(Clone, Debug, Serialize)]
pub struct TargetInfo {
    /// The target's name, state and event counts.
    #[serde(flatten)]
    pub status: EventTargetStatus,
    kind: &'static str,
    /// The URL to which the target's events are sent.
    pub url: String,
    subject: Option<String>,
    /// The users whose buckets may subscribe to the target.
    pub users: Vec<String>,
    when_full: Option<&'static str>,
    paused_by: Option<Pause>,
    /// The last delivery error. Present only while deliveries are failing.
    pub last_error: Option<String>,
    /// The ARN by which a bucket's configuration selects the target, in AWS's format.
    pub arn: String,
    /// The ARN by which a bucket's configuration selects the target, in MinIO's format. Empty for
    /// an S3 target.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub minio_arn: String,
    /// The source bucket and the destination of an S3 replication target. None for an event target.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3Endpoint>,
}

/// Administers a cluster's targets of events and of replication.
pub struct TargetAdmin(Store);

impl TargetAdmin {
    /// Creates an interface to the targets in `catalog`. Once a master key is active, storing or
    /// using a token requires `key_file`.
    pub fn new(catalog: Arc<dyn Catalog>, key_file: Option<KeyFile>) -> Self {
        let random = StdRng::from_seed(rand::random());
        let store = Store::new(catalog, Clock::default(), String::new(), Duration::ZERO, random);
        store.keyring.set_file(key_file);
        Self(store)
    }

    /// Adds a target without contacting it. A replaced target keeps its queue, its subscriptions
    /// and its paused state.
    pub async fn add(
        &self,
        name: &str,
        settings: &TargetSettings,
        token: Option<&str>,
        may_replace: bool,
    ) -> Result<(), Problem> {
        validate_target(settings, token).map_err(Error::EventSetting)?;
        Ok(targets::put(&self.0, name, settings, token, may_replace).await?)
    }

    /// Lists all targets, sorted by name.
    pub async fn list(&self) -> Result<Vec<TargetInfo>, Problem> {
        let mut listed = Vec::new();
        for target in targets::all(&self.0).await? {
            listed.push(describe(status::measure(&self.0, &target).await?, target.value));
        }
        Ok(listed)
    }

    /// Sends a test message to the target from this process, and waits for the acknowledgement. For
    /// an S3 target it writes nothing, and only checks that the remote bucket can receive replicas.
    pub async fn test(&self, name: &str) -> Result<(), Problem> {
        let target = targets::find(&mut self.0.begin(), name).await?.value;
        let id = format!("test-{:016x}", self.0.random());
        let message = test_message(self.0.clock.wall_ns() / 1_000_000);
        let verified = async { RemoteBucket::open(&self.0, name, &target)?.verify(&self.0).await };
        let sent = async {
            match target.link {
                Some(_) => verified.await.map_err(|error| error.cause),
                None => {
                    let transport = Transport::open(&self.0.keyring, name, &target)?;
                    transport.send(&id, message).await.map_err(|failure| failure.cause)
                }
            }
        };
        let failed =
            |cause| Error::EventSetting(format!("the test of target {name} failed: {cause}"));
        Ok(sent.await.map_err(failed)?)
    }

    /// Compares a replicated bucket's current versions with those at its destination, from this
    /// process. Calls `on_difference` with each key that differs and how. If `repairs` is set,
    /// those keys are queued again.
    pub async fn check_replication(
        &self,
        bucket: &str,
        repairs: bool,
        on_difference: impl FnMut(&str, &str),
    ) -> Result<ReplicationReport, Problem> {
        let failed = |CopyError { cause, .. }| {
            Error::EventSetting(format!("cannot check bucket {bucket}: {cause}"))
        };
        Ok(check::run(&self.0, bucket, repairs, on_difference).await.map_err(failed)?)
    }

    /// Pauses delivery to a target. New events are still queued.
    pub async fn pause(&self, name: &str) -> Result<(), Problem> {
        Ok(targets::pause(&self.0, name, Pause::Operator).await?)
    }

    /// Resumes a paused target. If the target is not paused, resets its count of dropped events.
    pub async fn resume(&self, name: &str) -> Result<(), Problem> {
        Ok(targets::resume(&self.0, name).await?)
    }

    /// Removes a target. Fails if it still has rules or queued events, unless `is_forced`, which
    /// deletes them too.
    pub async fn remove(&self, name: &str, is_forced: bool) -> Result<(), Problem> {
        Ok(subscriptions::remove_target(&self.0, name, is_forced).await?)
    }
}

fn describe(status: EventTargetStatus, target: Target) -> TargetInfo {
    let Target { settings, paused_by, last_error, .. } = target;
    let kind = settings.endpoint.kind();
    let name = &status.name;
    let s3 = settings.endpoint.s3().cloned();
    let (arn, minio_arn) = match s3 {
        Some(_) => (format!("arn:aws:iam::{ACCOUNT}:role/{name}"), String::new()),
        None => (
            format!("arn:aws:sqs:{REGION}:{ACCOUNT}:{name}"),
            format!("arn:minio:sqs::{name}:{kind}"),
        ),
    };
    let (url, subject) = settings.endpoint.into_url_and_subject();
    TargetInfo {
        arn,
        minio_arn,
        status,
        kind,
        url,
        subject,
        users: settings.users,
        when_full: s3.is_none().then_some(if settings.refuses_when_full {
            "refuse"
        } else {
            "drop"
        }),
        s3,
        paused_by,
        last_error,
    }
}
