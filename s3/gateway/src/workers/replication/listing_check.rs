//! Compares the destination's listing with the source's, because an import from the destination
//! would copy exactly what it lists.
//!
//! Merging the two listings only selects candidates. Each is then confirmed, so neither a
//! concurrent write nor a key that is listed out of order is counted.

use dulse_s3_store::metadata::{
    keys::{ObjectPath, Table},
    object::history::StoredVersion,
    replication::{progress::ReplicatedKey, rules::Replication},
    store::Store,
};
use http::StatusCode;

use super::{
    destination::{CopyError, DestinationLookup},
    remote_bucket::RemoteBucket,
};

pub(super) struct ListingCheck<'a> {
    pub(super) store: &'a Store,
    pub(super) replication: &'a Replication,
    pub(super) bucket: &'a RemoteBucket,
}

impl ListingCheck<'_> {
    /// Returns the number of keys that only the destination has, or `None` if listing it is not
    /// permitted. Calls `on_unlisted` for each key that it serves but does not list.
    pub(super) async fn run(
        &self,
        mut on_unlisted: impl FnMut(&str),
    ) -> Result<Option<u64>, CopyError> {
        let RemoteBucket { remote, endpoint } = self.bucket;
        let mut ours = self.store.walk(Table::Objects.in_bucket(&endpoint.source_bucket));
        let mut next = ours.next().await?;
        let mut token = None;
        let mut only_there = 0;
        loop {
            let page = match remote.list_keys(&endpoint.bucket, "", token.as_deref()).await {
                Err(error) if error.status() == Some(StatusCode::FORBIDDEN) => return Ok(None),
                page => page?,
            };
            // After the last page, all remaining local keys were not listed by the destination.
            let keys = page.objects.iter().map(|object| &object.key);
            for listed in keys.map(Some).chain(page.next.is_none().then_some(None)) {
                let mut is_ours = false;
                while let Some(row) =
                    next.take_if(|row| listed.is_none_or(|it| key_of(row) <= &**it))
                {
                    is_ours = listed.is_some_and(|listed| key_of(&row) == listed);
                    if !is_ours && self.is_hidden(&row).await? {
                        on_unlisted(key_of(&row));
                    }
                    next = ours.next().await?;
                }
                if let Some(listed) = listed.filter(|_| !is_ours) {
                    only_there += u64::from(self.is_unknown_here(listed).await?);
                }
            }
            match page.next {
                None => return Ok(Some(only_there)),
                next_token => token = next_token,
            }
        }
    }

    async fn is_unknown_here(&self, key: &str) -> Result<bool, CopyError> {
        let Self { store, replication, bucket } = *self;
        let path = ObjectPath { bucket: &bucket.endpoint.source_bucket, key };
        Ok(replication.rule_for(key).is_some()
            && (path.validate().is_err()
                || ReplicatedKey { store, replication, path }.newest().await?.is_none()))
    }

    /// Whether the destination serves a key but omits it from its listing. MinIO does not list
    /// `a/b` while `a` has any version.
    async fn is_hidden(&self, row: &StoredVersion) -> Result<bool, CopyError> {
        let RemoteBucket { remote, endpoint } = self.bucket;
        let key = key_of(row);
        if self.replication.copy_of(&row.value).is_none()
            || !matches!(self.bucket.find(key, None).await?, DestinationLookup::Version(_))
        {
            return Ok(false);
        }
        let page = remote.list_keys(&endpoint.bucket, key, None).await?;
        Ok(page.objects.iter().all(|object| object.key != key))
    }
}

fn key_of(row: &StoredVersion) -> &str {
    ObjectPath::of_row(&row.key).key
}
