//! CreateBucket, ListBuckets and bucket versioning.

use s3s::{
    S3Request, S3Result,
    dto::{self, *},
    s3_error,
};

use super::{
    access::principal,
    acl,
    fields::{access_key, owner, time_of},
    xml_body::document,
};
use crate::{
    auth::authorize::{Action, Resource, authorize},
    gateway::Gateway,
    metadata::{
        access_keys::Permission,
        buckets, keys, object_lock,
        rows::{Acl, Bucket, Versioning},
        store::Store,
    },
};

const MAX_LISTED: usize = 10_000;

pub(super) async fn create(
    store: &Store,
    request: S3Request<CreateBucketInput>,
) -> S3Result<CreateBucketOutput> {
    let input = &request.input;
    let mut bucket = Bucket {
        created_ms: store.now().await?.latest_ms(),
        owner: access_key(&request).unwrap_or_default().to_owned(),
        acl: acl::parse(input.acl.as_ref().map(BucketCannedACL::as_str))?,
        ..Bucket::default()
    };
    if input.object_lock_enabled_for_bucket == Some(true) {
        object_lock::enable(&mut bucket);
    }
    buckets::create(store, &input.bucket, &bucket).await?;
    Ok(CreateBucketOutput { location: Some(format!("/{}", input.bucket)) })
}

/// The buckets that the caller owns or was granted; public ones of other owners are not listed.
pub(super) async fn list(
    gateway: &Gateway,
    request: S3Request<ListBucketsInput>,
) -> S3Result<ListBucketsOutput> {
    let (input, principal) = (&request.input, principal(gateway, access_key(&request)).await?);
    let limit = input.max_buckets.and_then(|max| usize::try_from(max).ok());
    let limit = limit.unwrap_or(MAX_LISTED).min(MAX_LISTED);
    let prefix = keys::bucket(input.prefix.as_deref().unwrap_or_default());
    let from = input.continuation_token.as_ref().map(|last| keys::bucket(last) + "\0");
    let mut walk = gateway.store().walk(prefix).starting_at(from.unwrap_or_default());
    let (mut buckets, mut continuation_token) = (Vec::<dto::Bucket>::new(), None);
    while let Some(row) = walk.next::<Bucket>().await? {
        let name = keys::name_of(&row.key);
        let resource = Resource { bucket: name, owner: Some(&row.value.owner), acl: Acl::Private };
        if !authorize(&principal, Action::Use(Permission::Read), resource) {
            continue;
        }
        if buckets.len() == limit {
            continuation_token = buckets.last().and_then(|last| last.name.clone());
            break;
        }
        buckets.push(dto::Bucket {
            name: Some(name.to_owned()),
            creation_date: Some(time_of(row.value.created_ms)),
            ..dto::Bucket::default()
        });
    }
    Ok(ListBucketsOutput {
        buckets: Some(buckets),
        continuation_token,
        owner: access_key(&request).map(owner),
        prefix: input.prefix.clone(),
    })
}

pub(super) async fn put_versioning(
    store: &Store,
    request: S3Request<PutBucketVersioningInput>,
) -> S3Result<()> {
    let VersioningConfiguration { status, .. } = document(&request)?;
    let versioning = match status.as_ref().map(BucketVersioningStatus::as_str) {
        Some(BucketVersioningStatus::ENABLED) => Versioning::Enabled,
        Some(BucketVersioningStatus::SUSPENDED) => Versioning::Suspended,
        _ => return Err(s3_error!(MalformedXML, "Status must be Enabled or Suspended")),
    };
    Ok(buckets::set_versioning(store, &request.input.bucket, versioning).await?)
}

pub(super) async fn versioning(store: &Store, name: &str) -> S3Result<GetBucketVersioningOutput> {
    let status = buckets::find(store, name).await?.versioning.map(|versioning| {
        BucketVersioningStatus::from_static(match versioning {
            Versioning::Enabled => BucketVersioningStatus::ENABLED,
            Versioning::Suspended => BucketVersioningStatus::SUSPENDED,
        })
    });
    Ok(GetBucketVersioningOutput { status, ..GetBucketVersioningOutput::default() })
}
