//! Switches a store between AWS's and MinIO's dialects of S3, and previews the effects on its
//! buckets.

use dulse_catalog::Problem;
pub use dulse_s3_store::metadata::access::identity::Dialect;
use dulse_s3_store::{
    auth::policy::document::Policy,
    error::{Error, Result},
    metadata::{
        access::bucket_policies,
        dialect,
        keys::{self, ObjectPath, Table},
        store::Store,
    },
};
use dulse_shared::plural::counted;

use crate::access_admin::AccessAdmin;

/// The effects that switching to another dialect would have, and what prevents the switch.
#[derive(Debug)]
pub struct DialectReview {
    pub effects: Vec<String>,
    /// Problems that must be fixed before the dialect is changed. Each message says how.
    pub obstacles: Vec<String>,
}

pub async fn current(admin: &AccessAdmin) -> Result<Dialect, Problem> {
    Ok(dialect::read(&admin.0).await?)
}

pub async fn review(admin: &AccessAdmin, wanted: Dialect) -> Result<DialectReview, Problem> {
    let store = &admin.0;
    let expiry = dialect::configured_upload_expiry(store).await?;
    let hours = counted(expiry.as_secs_f64() / 3_600.0, "hour");
    let effects = match wanted {
        Dialect::Minio => vec![
            "a key that begins with a slash names the object without it".to_owned(),
            format!(
                "an unfinished multipart upload is aborted after {hours} without a new part, unless a lifecycle rule covers it"
            ),
            "bucket policies apply only to anonymous requests".to_owned(),
            "uploads and new buckets are private, whatever their ACL headers say".to_owned(),
            "creating a bucket again fails with BucketAlreadyOwnedByYou".to_owned(),
            "if the servers have MINIO_KMS_SECRET_KEY and no key file, that key encrypts the stored secret keys, and is needed from then on".to_owned(),
        ],
        Dialect::Aws => vec![
            "a key that begins with a slash names another object than the one without it"
                .to_owned(),
            "only lifecycle rules abort unfinished multipart uploads".to_owned(),
            "bucket policies apply to signed requests too".to_owned(),
            "an upload or a new bucket with the ACL public-read is public".to_owned(),
            "the owner of a bucket can create it again".to_owned(),
        ],
    };
    let mut review = DialectReview { effects, obstacles: Vec::new() };
    let mut buckets = store.walk(Table::Buckets.prefix());
    while let Some((key, _)) = buckets.next_row().await? {
        let bucket = keys::name_of(&key);
        review.add_policy(store, bucket, wanted).await?;
        if wanted == Dialect::Minio {
            review.add_keys(store, bucket).await?;
        }
    }
    Ok(review)
}

/// Sets the dialect, and waits until every gateway's cached value has expired.
pub async fn change(admin: &AccessAdmin, wanted: Dialect) -> Result<(), Problem> {
    dialect::set(&admin.0, wanted).await?;
    tokio::time::sleep(dialect::MAX_CACHE_AGE).await;
    Ok(())
}

impl DialectReview {
    async fn add_policy(&mut self, store: &Store, bucket: &str, wanted: Dialect) -> Result<()> {
        let row = match bucket_policies::find(store, bucket).await {
            Err(Error::NoSuchBucket) => None,
            found => found?.1,
        };
        let Some(row) = row else { return Ok(()) };
        if let Err(cause) = Policy::for_bucket_in(&row.text, bucket, wanted) {
            self.obstacles.push(format!(
                "bucket {bucket}: change its policy, which would be invalid: {cause}"
            ));
            return Ok(());
        }
        let effect = match wanted {
            Dialect::Minio => {
                "its policy neither allows nor denies anything to signed requests any more, and \
                 whatever it lets anonymous requests do to objects includes their old versions"
            }
            Dialect::Aws => {
                "its policy also allows and denies signed requests, even the root key's, and covers \
                 old versions only by their own actions"
            }
        };
        self.effects.push(format!("bucket {bucket}: {effect}"));
        Ok(())
    }

    async fn add_keys(&mut self, store: &Store, bucket: &str) -> Result<()> {
        // A client that deleted such a key from a listing would delete another object.
        for table in [Table::Objects, Table::Versions, Table::Uploads] {
            let mut rows = store.walk(table.in_bucket(bucket) + "/").page_size(1);
            if let Some((row_key, _)) = rows.next_row().await? {
                self.obstacles.push(format!(
                    "bucket {bucket}: no request could reach {:?}: move every object whose key begins \
                     with a slash to the key without it, and delete the old versions and unfinished \
                     uploads of those keys",
                    ObjectPath::of_row(&row_key).key
                ));
                break;
            }
        }
        let mut uploads = store.walk(Table::Uploads.in_bucket(bucket)).heads_only();
        let mut count = 0_u64;
        while uploads.next_row().await?.is_some() {
            count += 1;
        }
        if count > 0 {
            let uploads = counted(count, "unfinished upload");
            self.effects.push(format!("bucket {bucket}: that expiry applies to its {uploads}"));
        }
        Ok(())
    }
}
