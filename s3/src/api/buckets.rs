//! CreateBucket, ListBuckets and bucket versioning.

use s3s::{
    S3Result,
    dto::{self, *},
    s3_error,
};

use super::{
    access::may_read,
    acl,
    context::Context,
    fields::{owner, time_of},
    settings::Setting,
    tagging::check_bucket_tags,
    xml_body::{document, malformed, to_xml},
};
use crate::metadata::{
    buckets, keys, object_lock,
    rows::{Acl, Bucket, Versioning},
    store::Store,
    xml::Element,
};

const MAX_LISTED: i32 = 10_000;
/// What responses report. Requests may name any region.
pub(super) const REGION: &str = "us-east-1";

pub(super) async fn create(cx: &Context, input: CreateBucketInput) -> S3Result<CreateBucketOutput> {
    let mut bucket = Bucket {
        created_ms: cx.store().now().await?.latest_ms(),
        owner: cx.principal.access_key().unwrap_or_default().to_owned(),
        acl: acl::parse(input.acl.as_ref().map(BucketCannedACL::as_str))?,
        ..Bucket::default()
    };
    if input.object_lock_enabled_for_bucket == Some(true) {
        object_lock::enable(&mut bucket);
    }
    let configuration = cx.document.as_ref();
    configuration.map_or(Ok(()), |configuration| configure(&mut bucket, configuration))?;
    let is_new = buckets::create(cx.store(), &input.bucket, &bucket).await?;
    // AWS lets an owner repeat the request only in its first region.
    let region = configuration.and_then(|it| it.text_of("LocationConstraint")).unwrap_or_default();
    if !is_new && !["", REGION].contains(&region) {
        return Err(s3_error!(
            BucketAlreadyOwnedByYou,
            "cannot create bucket {}: you already own it",
            input.bucket
        ));
    }
    Ok(CreateBucketOutput { location: Some(format!("/{}", input.bucket)) })
}

fn configure(bucket: &mut Bucket, configuration: &Element) -> S3Result<()> {
    if configuration.name != "CreateBucketConfiguration" {
        return Err(malformed("its root must be CreateBucketConfiguration"));
    }
    if configuration.child("Location").or(configuration.child("Bucket")).is_some() {
        return Err(s3_error!(NotImplemented, "directory buckets are not implemented"));
    }
    configuration.check_children(&["LocationConstraint", "Tags"]).map_err(malformed)?;
    if let Some(tags) = configuration.child("Tags").filter(|tags| !tags.children.is_empty()) {
        let tag = |(key, value): (&str, &str)| Tag {
            key: Some(key.to_owned()),
            value: Some(value.to_owned()),
        };
        let tagging =
            Tagging { tag_set: tags.tags().map_err(malformed)?.into_iter().map(tag).collect() };
        check_bucket_tags(&tagging)?;
        bucket.settings.insert(Tagging::NAME.to_owned(), to_xml(Tagging::NAME, &tagging)?);
    }
    Ok(())
}

/// The buckets that the caller owns or was granted; public ones of other owners are not listed.
pub(super) async fn list(cx: &Context, input: ListBucketsInput) -> S3Result<ListBucketsOutput> {
    let limit = match input.max_buckets.unwrap_or(MAX_LISTED) {
        limit @ 1.. => limit.min(MAX_LISTED).unsigned_abs() as usize,
        _ => return Err(s3_error!(InvalidArgument, "max-buckets must be positive")),
    };
    let prefix = keys::bucket(input.prefix.as_deref().unwrap_or_default());
    let from = input.continuation_token.as_ref().map(|last| keys::bucket(last) + "\0");
    let mut walk = cx.store().walk(prefix).starting_at(from.unwrap_or_default());
    let (mut buckets, mut continuation_token) = (Vec::<dto::Bucket>::new(), None);
    while let Some(row) = walk.next::<Bucket>().await? {
        let name = keys::name_of(&row.key);
        if !may_read(cx, name, &row.value, Acl::Private) {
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
        owner: cx.principal.access_key().map(owner),
        prefix: input.prefix.clone(),
    })
}

pub(super) async fn put_versioning(cx: &Context, input: PutBucketVersioningInput) -> S3Result<()> {
    let VersioningConfiguration { status, mfa_delete } =
        document(cx, Some(input.versioning_configuration))?;
    if mfa_delete.is_some_and(|it| it.as_str() != MFADelete::DISABLED) {
        return Err(s3_error!(
            NotImplemented,
            "MFA delete is not implemented: use object lock to protect versions"
        ));
    }
    let versioning = match status.as_ref().map(BucketVersioningStatus::as_str) {
        Some(BucketVersioningStatus::ENABLED) => Versioning::Enabled,
        Some(BucketVersioningStatus::SUSPENDED) => Versioning::Suspended,
        _ => {
            return Err(s3_error!(
                MalformedXML,
                "the versioning Status must be Enabled or Suspended"
            ));
        }
    };
    Ok(buckets::set_versioning(cx.store(), &input.bucket, versioning).await?)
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
