//! The declarations that a gateway applies at its start, and the order in which it applies them.

use std::collections::BTreeSet;

use dulse_catalog::Problem;
use dulse_s3_gateway::gateway::Gateway;
use dulse_s3_store::{
    audit::{self, Source},
    metadata::{access::access_keys::Keys, store::Store},
};

use super::{
    retry::{MAX_CONFLICTS, retry_transient},
    variables,
};
use crate::declaration::{self, Declaration, DeclaredBucket, adapt_to_start};

pub struct Provisioning {
    /// The declaration from the `--s3-apply` file. The gateway fails to start if it cannot be
    /// applied.
    pub file: Option<Declaration>,
    /// The declaration from MinIO's environment variables. None unless the gateway replaces a MinIO
    /// server.
    pub variables: Option<Declaration>,
    /// The names of buckets to create if they do not exist.
    pub buckets: BTreeSet<String>,
    pub root_key: Option<Keys>,
}

impl Provisioning {
    /// Applies only MinIO's variables and the file's event targets, which create no buckets or
    /// users.
    pub async fn apply_targets(&mut self, gateway: &Gateway) -> Result<(), String> {
        let file = self.file.as_ref().map(|file| {
            let targets = file.targets.iter().filter(|it| it.settings.endpoint.s3().is_none());
            Declaration { targets: targets.cloned().collect(), ..Declaration::default() }
        });
        let variables = self.variables.take();
        Self { file, variables, buckets: BTreeSet::new(), root_key: None }.apply(gateway).await
    }

    pub async fn apply(self, gateway: &Gateway) -> Result<(), String> {
        audit::attributed(Source::Declaration, Box::pin(self.apply_in_order(gateway))).await
    }

    async fn apply_in_order(self, gateway: &Gateway) -> Result<(), String> {
        let store = gateway.store();
        let mut in_file = BTreeSet::new();
        if let Some(mut file) = self.file {
            file.root_key.clone_from(&self.root_key);
            let applied = retry_transient(MAX_CONFLICTS, || apply_file(store, file.clone())).await;
            applied.map_err(|cause| format!("cannot apply the file of --s3-apply: {cause}"))?;
            in_file = variables::entries(&file);
            retry_transient(MAX_CONFLICTS, || variables::release(store, &in_file)).await?;
        }
        if let Some(declared) = self.variables {
            variables::follow(store, variables::without(declared, &in_file)).await?;
        }
        let bucket = |name| DeclaredBucket { name, ..DeclaredBucket::default() };
        let buckets = self.buckets.into_iter().map(bucket).collect();
        let listed = Declaration { buckets, root_key: self.root_key, ..Declaration::default() };
        // The bucket names are valid, so any conflict is temporary, such as during a restore.
        retry_transient(usize::MAX, || async {
            declaration::apply(store, &listed, false, &mut drop).await
        })
        .await?;
        gateway.identities.forget(store);
        Ok(())
    }
}

async fn apply_file(store: &Store, mut file: Declaration) -> Result<(), Problem> {
    for bucket in &mut file.buckets {
        adapt_to_start(store, bucket).await?;
    }
    declaration::apply_file(store, file, false, &mut |line| tracing::info!("S3: {line}")).await
}
