//! CreateBucket, ListBuckets and bucket versioning.

use s3s::{
    S3Result,
    dto::{self, *},
    s3_error,
};

use super::{
    access::{decide, require},
    bucket_access::{apply_ownership, parse_ownership},
    context::Context,
    errors::ErrorElements,
    fields::{owner, time_of},
    grants,
    settings::Setting,
    tagging::check_bucket_tags,
    xml_body::{document, malformed, to_xml},
};
use crate::{
    auth::{
        authorize::Resource,
        bucket_rules::BucketRules,
        decision::{Decision, Grant},
        policy::action::Action,
    },
    error::Error,
    metadata::{
        buckets, keys,
        level::require_access_control,
        object_lock,
        rows::{Bucket, Versioning},
        store::Store,
        xml::Element,
    },
};

const MAX_LISTED: i32 = 10_000;
/// What responses report. Requests may name any region.
pub(super) const REGION: &str = "us-east-1";

pub(super) async fn create(cx: &Context, input: CreateBucketInput) -> S3Result<CreateBucketOutput> {
    let mut bucket = Bucket {
        created_ms: cx.store().now().await?.latest_ms(),
        owner: cx.principal.user_name().unwrap_or_default().to_owned(),
        ..Bucket::default()
    };
    bucket.acl = grants::in_headers(cx, &bucket.owner, &bucket).await?;
    if let Some(name) = cx.member("x-amz-object-ownership") {
        apply_ownership(&mut bucket, Some(parse_ownership(name)?))?;
        match require_access_control(cx.store().catalog()).await {
            // Earlier releases accept the settings that keep ACLs, without effect.
            Err(Error::InvalidRequest(_)) if bucket.has_acls() => bucket.ownership = None,
            result => result?,
        }
    }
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

/// Whether the caller's own permissions reach a bucket. Other owners' shared buckets are not listed.
fn is_listed(cx: &Context, name: &str, bucket: Bucket) -> S3Result<bool> {
    let rules = BucketRules { bucket, policy: None };
    let may = |action| {
        let decision = decide(cx, action, Resource::bucket(name, &rules), None);
        decision.map(|it| matches!(it, Decision::Allowed(by) if !matches!(by, Grant::BucketAcl)))
    };
    Ok(may(Action::ListBucket)? || may(Action::GetBucketLocation)?)
}

/// All buckets with `s3:ListAllMyBuckets`, and without it those that the caller uses.
pub(super) async fn list(cx: &Context, input: ListBucketsInput) -> S3Result<ListBucketsOutput> {
    let limit = match input.max_buckets.unwrap_or(MAX_LISTED) {
        limit @ 1.. => limit.min(MAX_LISTED).unsigned_abs() as usize,
        limit => {
            let error = s3_error!(InvalidArgument, "max-buckets must be positive");
            return Err(error.with_argument("max-buckets", limit));
        }
    };
    let lists_all = match decide(cx, Action::ListAllMyBuckets, Resource::default(), None)? {
        Decision::NotAllowed | Decision::OutsideSession => false,
        _ => require(cx, Action::ListAllMyBuckets, Resource::default()).map(|()| true)?,
    };
    let prefix = keys::bucket(input.prefix.as_deref().unwrap_or_default());
    let from = input.continuation_token.as_ref().map(|last| keys::bucket(last) + "\0");
    let mut walk = cx.store().walk(prefix).starting_at(from.unwrap_or_default());
    let (mut buckets, mut continuation_token) = (Vec::<dto::Bucket>::new(), None);
    while let Some(row) = walk.next::<Bucket>().await? {
        let (name, created_ms) = (keys::name_of(&row.key), row.value.created_ms);
        if !lists_all && !is_listed(cx, name, row.value)? {
            continue;
        }
        if buckets.len() == limit {
            continuation_token = buckets.last().and_then(|last| last.name.clone());
            break;
        }
        buckets.push(dto::Bucket {
            name: Some(name.to_owned()),
            creation_date: Some(time_of(created_ms)),
            bucket_region: Some(REGION.to_owned()),
        });
    }
    Ok(ListBucketsOutput {
        buckets: Some(buckets),
        continuation_token,
        owner: cx.principal.user_name().map(owner),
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
