//! A destination behind a network that loses requests and responses.

use std::sync::Arc;

use dulse_s3_store::metadata::{keys::ObjectPath, rows::Object};

use crate::{
    simulation::backends::{Network, yield_now},
    workers::replication::{
        destination::{AddedCopy, CopyError, Destination, DestinationLookup, Edit},
        memory_bucket::MemoryBucket,
    },
};

pub(super) struct Remote {
    pub(super) bucket: MemoryBucket,
    pub(super) network: Arc<Network>,
}

impl Remote {
    async fn call<T>(
        &self,
        request: impl Future<Output = Result<T, CopyError>>,
    ) -> Result<T, CopyError> {
        self.transmit().await?;
        let response = request.await;
        self.transmit().await.and(response)
    }

    async fn transmit(&self) -> Result<(), CopyError> {
        yield_now().await;
        if self.network.0.lock().fails() { Err(CopyError::new("lost")) } else { Ok(()) }
    }
}

impl Destination for Remote {
    async fn verify(&self) -> Result<(), CopyError> {
        self.call(self.bucket.verify()).await
    }

    async fn find(&self, key: &str, id: Option<&str>) -> Result<DestinationLookup, CopyError> {
        self.call(self.bucket.find(key, id)).await
    }

    async fn add(&self, path: ObjectPath<'_>, version: &Object) -> Result<AddedCopy, CopyError> {
        self.call(self.bucket.add(path, version)).await
    }

    async fn edit(&self, key: &str, copy: &str, edit: Edit<'_>) -> Result<(), CopyError> {
        self.call(self.bucket.edit(key, copy, edit)).await
    }
}
