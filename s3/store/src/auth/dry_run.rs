//! Decides a hypothetical request for the `can-i` command, given its action, resource and condition
//! keys.

use std::{borrow::Cow, collections::BTreeSet, time::Duration};

use parking_lot::Mutex;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use super::{
    authorize::{Resource, authorize, is_exempt_from_bucket_policy},
    bucket_rules::{BucketRules, PolicyCache},
    decision::NO_SHARING,
    hints,
    policy::{
        action::{Action, Target},
        arn::S3_ARN,
        key::{Context, Key},
        minio_actions::OnMinio,
        work::Work,
    },
    principals::Principal,
    requirements::{Requirement, compares_etag, for_sharing, implied},
};
use crate::{
    error::{Error, Result},
    metadata::{
        bucket::buckets,
        keys::ObjectPath,
        object::objects,
        rows::{ObjectMetadata, Tags},
        store::Store,
    },
};

/// The condition keys that every real request has but that have no sensible default, each with an
/// example of how to pass it.
const CONNECTION_KEYS: [(Key, &str); 2] =
    [(Key::SourceIp, "aws:SourceIp=ADDRESS"), (Key::SecureTransport, "aws:SecureTransport=BOOL")];

/// The condition keys of a hypothetical request. If a key is given twice, its first value counts.
#[derive(Default)]
pub struct DryRunContext {
    values: Vec<(Key, String)>,
    request_tags: Vec<(String, String)>,
    /// The tags to assume for the object if it does not exist.
    existing_tags: Tags,
    /// Usage examples for the connection keys that a policy tested but that were not given.
    lacking: Mutex<BTreeSet<&'static str>>,
    work: Work,
}

impl DryRunContext {
    pub fn parse<'a>(pairs: impl Iterator<Item = (&'a str, &'a str)>) -> Result<Self, String> {
        let mut described = Self::default();
        for (name, value) in pairs {
            let value = value.to_owned();
            match Key::parse(name)? {
                Key::UserName | Key::UserId | Key::PrincipalArn | Key::PrincipalType => {
                    return Err(format!("{name} follows from the user, and cannot be set"));
                }
                Key::ExistingTag(tag) => drop(described.existing_tags.insert(tag, value)),
                Key::RequestTag(tag) => described.request_tags.push((tag, value)),
                Key::RequestTagKeys => described.request_tags.push((value, String::new())),
                key => described.values.push((key, value)),
            }
        }
        Ok(described)
    }

    /// Adds the condition keys that a typical SDK request would have at `now_secs`. Keys that were
    /// given take precedence.
    pub fn assume_usual_keys(&mut self, principal: &Principal, now_secs: u64) -> Result<()> {
        let now = OffsetDateTime::UNIX_EPOCH + Duration::from_secs(now_secs);
        let values = &mut self.values;
        values.push((Key::CurrentTime, now.format(&Rfc3339).map_err(Error::internal)?));
        values.push((Key::EpochTime, now_secs.to_string()));
        if principal.credential().is_some() {
            values.push((Key::AuthType, "REST-HEADER".to_owned()));
            values.push((Key::SignatureVersion, "AWS4-HMAC-SHA256".to_owned()));
        }
        Ok(())
    }

    fn given(&self, key: &Key) -> Option<&str> {
        self.values.iter().find(|(known, _)| known == key).map(|(_, value)| &**value)
    }
}

impl Context for DryRunContext {
    fn value(&self, key: &Key) -> Option<Cow<'_, str>> {
        let value = self.given(key);
        let connection_key = CONNECTION_KEYS.iter().find(|(known, _)| known == key);
        if let (None, Some((_, example))) = (value, connection_key) {
            self.lacking.lock().insert(example);
        }
        value.map(Cow::from)
    }

    fn request_tags(&self) -> &[(String, String)] {
        &self.request_tags
    }

    fn work(&self) -> &Work {
        &self.work
    }
}

pub struct DryRun<'a> {
    action: Action,
    /// The resource that the request names, without its stored state.
    target: Resource<'a>,
    keys: DryRunContext,
}

impl<'a> DryRun<'a> {
    /// Parses a hypothetical request from an action's name and a resource. For a listing, the key
    /// in `BUCKET/KEY` is the prefix.
    pub fn parse(name: &str, target: &'a str, mut keys: DryRunContext) -> Result<Self, String> {
        let action = Action::named(name).or_else(|| Action::named(&format!("s3:{name}")));
        let action =
            action.filter(|action| !action.name().starts_with("sts:")).ok_or_else(|| {
                format!(
                    "unknown or unsupported action {name:?}: use one such as s3:GetObject or \
                 s3:ListBucket"
                )
            })?;
        let path = target.trim_start_matches("s3://").trim_start_matches(S3_ARN);
        let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
        let invalid = |form| Err(format!("invalid resource {path:?}: {action} takes {form}"));
        let target = match action.target() {
            Target::Service => Resource::default(),
            Target::Cluster => Resource::cluster(),
            Target::Object if bucket.is_empty() || key.is_empty() => return invalid("BUCKET/KEY"),
            Target::Object => Resource { bucket, key: Some(key), ..Resource::default() },
            Target::Bucket if bucket.is_empty() || !(key.is_empty() || action.is_listing()) => {
                return invalid("BUCKET");
            }
            Target::Bucket => Resource { bucket, ..Resource::default() },
            other => {
                let name = if action.lists_identities() { "*" } else { target };
                Resource {
                    identity: other.identity().map(|kind| (kind, name)),
                    ..Resource::default()
                }
            }
        };
        if action.is_listing() && !key.is_empty() {
            if keys.given(&Key::Parameter("prefix")).is_some_and(|prefix| prefix != key) {
                return Err(format!("s3:prefix differs from the prefix {key:?} in the resource"));
            }
            keys.values.push((Key::Parameter("prefix"), key.to_owned()));
        }
        Ok(Self { action: action.on_version(keys.given(&Key::VersionId)), target, keys })
    }

    /// Returns whether the request would be allowed, and the reason.
    pub async fn decide(mut self, store: &Store, principal: &Principal) -> Result<(bool, String)> {
        self.keys.assume_usual_keys(principal, store.clock.wall_secs())?;
        if self.action == Action::PutObject {
            self.keys.values.push((Key::CreatesObject, true.to_string()));
        }
        let source_path = self.keys.given(&Key::Header("x-amz-copy-source")).map(str::to_owned);
        let source_path = source_path.as_deref().filter(|_| self.action == Action::PutObject);
        let source = source_path.and_then(|path| path.trim_start_matches('/').split_once('/'));
        let source = source.map(|(bucket, key)| Resource { bucket, ..self.target.with_key(key) });
        let stored = self.read(store, principal, self.target).await?;
        let stored_source = self.read(store, principal, source.unwrap_or_default()).await?;

        let action = self.action;
        let existing = stored.complete(self.target);
        let resource = Resource {
            object: existing.object.filter(|_| action.has_existing_object()),
            ..existing
        };
        let mut needed = vec![(action, resource)];
        if let Some(source) = source.map(|source| stored_source.complete(source)) {
            needed.push((Action::GetObject, source));
            // A copy inherits the tags of its source, unless the request sets its own.
            if let Some(object) = source.object.filter(|object| !object.tags.is_empty())
                && self.keys.request_tags.is_empty()
            {
                self.keys.request_tags.extend(object.tags.clone());
                needed.push((Action::GetObjectTagging, source.where_minio_asks(Action::GetObject)));
            }
        }
        needed.extend(implied(action, resource, &self.keys));
        if !action.is_read() && self.keys.given(&Key::Header("if-match")).is_some_and(compares_etag)
        {
            let on_minio = OnMinio::Usual.action_for(action).unwrap_or(action);
            needed.push((
                Action::GetObject.on_version(self.keys.given(&Key::VersionId)),
                existing.where_minio_asks(on_minio),
            ));
        }
        let sets_acl = matches!(
            action,
            Action::PutBucketAcl | Action::PutObjectAcl | Action::PutObjectVersionAcl
        );
        if sets_acl && self.keys.given(&Key::Header("x-amz-acl")) != Some("private") {
            needed.insert(0, (action, resource.to_be_shared()));
        }
        let (is_allowed, mut reason) = self.explain(principal, needed);
        if is_allowed {
            reason += &self.caveats(principal, resource);
        }
        Ok((is_allowed, reason))
    }

    /// Returns any caveats to append to the reason why a request is allowed.
    fn caveats(&self, principal: &Principal, resource: Resource<'_>) -> String {
        let mut text = String::new();
        if let Some((action, resource)) = for_sharing(self.action, resource, &self.keys)
            && !authorize(principal, action, resource, &self.keys).is_allowed()
        {
            text += &format!(", but what it creates stays private: {NO_SHARING}");
        }
        if let Some(hint) =
            hints::for_upload(principal).filter(|_| self.action == Action::PutObject)
        {
            text += &format!("; {hint}");
        }
        text
    }

    /// Reads the bucket and the object that a resource names. A missing bucket is no error: the
    /// request is then judged by the caller's own permissions.
    async fn read(
        &self,
        store: &Store,
        principal: &Principal,
        Resource { bucket: name, key, .. }: Resource<'_>,
    ) -> Result<StoredResource> {
        let rules = match self.action {
            _ if name.is_empty() => None,
            Action::CreateBucket => Some(BucketRules::of_new_bucket(principal)),
            action => match buckets::find(store, name).await {
                Err(Error::NoSuchBucket) => None,
                Ok(bucket) if is_exempt_from_bucket_policy(principal, action, &bucket) => {
                    Some(BucketRules { bucket, policy: None })
                }
                found => Some(PolicyCache::default().rules(store, name, found?).await?),
            },
        };
        let Some(key) = key else { return Ok(StoredResource { rules, object: None }) };
        let path = ObjectPath { bucket: name, key };
        let object = match objects::find(store, path, self.keys.given(&Key::VersionId)).await {
            Err(error) if error.is_absence() => {
                let tags = Some(self.keys.existing_tags.clone()).filter(|tags| !tags.is_empty());
                tags.map(|tags| ObjectMetadata { tags, ..ObjectMetadata::default() })
            }
            found => Some(found?.value.metadata),
        };
        Ok(StoredResource { rules, object })
    }

    /// Checks all required permissions. Returns whether all are granted, with the reason for the
    /// first denial, or else for the first permission.
    fn explain(&self, principal: &Principal, needed: Vec<Requirement<'_>>) -> (bool, String) {
        let verdicts = needed.into_iter().map(|(action, resource)| {
            let decision = authorize(principal, action, resource, &self.keys);
            let arn = resource.arn();
            let mut reasons = vec![format!("{action} on {} is {decision}", arn.escape_debug())];
            if !decision.is_allowed() {
                reasons.extend(hints::for_denial(principal, action, resource));
            }
            (decision.is_allowed(), reasons.join("; "))
        });
        let verdict = verdicts.min_by_key(|(is_allowed, _)| *is_allowed);
        let (is_allowed, mut reason) = verdict.unwrap_or_default();
        for example in self.keys.lacking.lock().iter() {
            reason += &format!("; a policy tests a key that was not given: --context {example}");
        }
        (is_allowed, reason)
    }
}

/// The stored state of a resource: its bucket's rules and its object's metadata.
struct StoredResource {
    rules: Option<BucketRules>,
    object: Option<ObjectMetadata>,
}

impl StoredResource {
    fn complete<'a>(&'a self, names: Resource<'a>) -> Resource<'a> {
        Resource { rules: self.rules.as_ref(), object: self.object.as_ref(), ..names }
    }
}
