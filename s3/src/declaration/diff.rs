//! Computes the old and new values that a dry run shows for an existing entry. They never include a
//! secret.

use std::collections::{BTreeMap, BTreeSet};

use dulse_s3_store::{
    auth::registry,
    error::{Error, Result},
    metadata::{
        access::{
            bucket_policies,
            identity::{Entity, IdentityKind, Provider},
        },
        events::targets::{TargetEndpoint, TargetSettings},
        rows::Bucket,
        store::Store,
        xml::Element,
    },
    protocol::sha256::Sha256,
};
use dulse_shared::text_file;
use serde::Serialize;
use serde_json::Value;

use super::{bucket, declared::DeclaredBucket};

/// An entry's settings by name, as lines of text for a diff. A list, such as of rules or
/// statements, has one line for each item.
#[derive(Default)]
pub(super) struct Settings(BTreeMap<String, Vec<String>>);

impl Settings {
    fn add(&mut self, name: &str, value: impl Serialize) {
        let lines = match serde_json::to_value(value).unwrap_or_default() {
            Value::Null => Vec::new(),
            Value::Array(items) => items.iter().map(Value::to_string).collect(),
            Value::Object(members) => {
                members.iter().map(|(name, value)| format!("{name:?} = {value}")).collect()
            }
            other => vec![other.to_string()],
        };
        self.0.insert(name.to_owned(), lines);
    }

    fn add_policy(&mut self, name: &str, text: &str) {
        let mut document: Value = serde_json::from_str(text_file::without_marks(text))
            .unwrap_or_else(|_| Value::from(text));
        let statements = match document.as_object_mut().and_then(|it| it.remove("Statement")) {
            Some(Value::Array(statements)) => statements,
            statement => Vec::from_iter(statement),
        };
        self.add(name, document);
        self.0.entry(name.to_owned()).or_default().extend(statements.iter().map(Value::to_string));
    }

    /// Adds a short hash of `text` instead of the text, because certificates and key sets are too
    /// long to compare by eye.
    fn add_digest(&mut self, name: &str, text: Option<&str>) {
        self.add(name, text.map(|text| format!("sha256:{:.16}", Sha256::of(text).hex())));
    }

    pub(super) fn of_policy(document: &str) -> Self {
        let mut settings = Self::default();
        settings.add_policy("document", document);
        settings
    }

    pub(super) fn of_entity(entity: &Entity) -> Self {
        let mut settings = Self::default();
        let permissions: BTreeMap<_, _> = entity.rights.iter().flatten().cloned().collect();
        settings.add("permissions", permissions);
        settings.add("managed-policies", &entity.attached);
        settings.add("groups", &entity.groups);
        settings.add("tags", &entity.tags);
        for (name, text) in &entity.policies {
            settings.add_policy(&format!("policy {name:?}"), text);
        }
        if let Some(role) = &entity.role {
            settings.add_policy("trust", &role.trust);
            settings.add("max-session", format!("{}s", role.max_session_secs));
        }
        settings
    }

    pub(super) fn of_provider(provider: &Provider) -> Self {
        let mut settings = Self::default();
        let claim = provider.policy_claim.as_ref();
        settings.add("audiences", &provider.audiences);
        settings.add("tags", &provider.tags);
        settings.add("policy-claim", claim.map(|claim| &claim.name));
        settings.add("policy-role", claim.map(|claim| &claim.role));
        settings.add_digest("ca-file", provider.certificates.as_deref());
        settings.add_digest("keys-file", provider.keys.as_deref());
        settings
    }

    pub(super) fn of_target(target: &TargetSettings) -> Self {
        let mut settings = Self::default();
        let (url, subject) = target.endpoint.clone().into_url_and_subject();
        // A webhook's query may hold a token.
        let url = url.split_once('?').map_or(url.clone(), |(start, _)| format!("{start}?..."));
        settings.add(target.endpoint.kind(), url);
        settings.add("subject", subject);
        if let TargetEndpoint::Nats { user, .. } = &target.endpoint {
            settings.add("nats-user", user);
        }
        if let Some(s3) = target.endpoint.s3() {
            settings.add("access-key", &s3.access_key);
            settings.add("region", &s3.region);
            settings.add("rate", s3.rate);
        }
        settings.add("users", &target.users);
        settings.add("max-backlog", target.max_backlog);
        settings.add("when-full", if target.refuses_when_full { "refuse" } else { "drop" });
        settings.add_digest("ca-file", target.certificates.as_deref());
        settings
    }

    fn of_bucket(bucket: &Bucket, policy: Option<&str>) -> Result<Self> {
        let mut settings = Self::default();
        settings.add("versioning", bucket.versioning);
        settings.add("quota", bucket.quota.and_then(|quota| quota.max_bytes));
        settings.add("quota-versions", bucket.quota.and_then(|quota| quota.max_versions));
        policy.into_iter().for_each(|text| settings.add_policy("policy", text));
        for (root, xml) in &bucket.settings {
            let document = Element::parse(xml.as_bytes()).map_err(Error::Corrupt)?;
            let items = document.children.iter().flat_map(|child| match &*child.name {
                "RoutingRules" => child.children.as_slice(),
                _ => std::slice::from_ref(child),
            });
            let name = root.trim_end_matches("Configuration").to_ascii_lowercase();
            settings.0.insert(name, items.map(inline).collect());
        }
        Ok(settings)
    }

    /// Returns a `-` line for each item that `new` lacks, and a `+` line for each item that it
    /// adds.
    pub(super) fn diff(&self, new: &Self) -> Vec<String> {
        let mut lines = Vec::new();
        for name in self.0.keys().chain(new.0.keys()).collect::<BTreeSet<_>>() {
            let [old, new] = [self, new].map(|it| it.0.get(name).map_or(&[][..], Vec::as_slice));
            let is_reordered = old != new && BTreeSet::from_iter(old) == BTreeSet::from_iter(new);
            for (sign, items, others) in [('-', old, new), ('+', new, old)] {
                let changed = items.iter().filter(|item| is_reordered || !others.contains(item));
                lines.extend(changed.map(|item| format!("  {sign} {name}: {item}")));
            }
        }
        lines
    }
}

/// Formats an XML element on one line, like a TOML inline table.
fn inline(element: &Element) -> String {
    if element.children.is_empty() {
        return format!("{} = {:?}", element.name, element.text);
    }
    let members: Vec<String> = element.children.iter().map(inline).collect();
    format!("{} = {{ {} }}", element.name, members.join(", "))
}

pub(super) async fn of_bucket(store: &Store, declared: &DeclaredBucket) -> Result<Vec<String>> {
    let (stored, policy) = bucket_policies::find(store, &declared.name).await?;
    let policy = policy.as_ref().map(|row| &*row.text);
    let wanted_policy = declared.policy.as_deref().or(policy).filter(|text| !text.is_empty());
    let wanted = Settings::of_bucket(&bucket::wanted(store, &stored, declared)?, wanted_policy)?;
    Ok(Settings::of_bucket(&stored, policy)?.diff(&wanted))
}

/// Returns the diff lines for a user, group or role. `set` applies the declaration to a copy of the
/// stored entity.
pub(super) async fn of_entity(
    store: &Store,
    kind: IdentityKind,
    name: &str,
    set: impl FnOnce(&mut Entity) -> Result<()>,
) -> Result<Vec<String>> {
    let mut entity: Entity = registry::require(store, kind, name).await?;
    let old = Settings::of_entity(&entity);
    set(&mut entity)?;
    Ok(old.diff(&Settings::of_entity(&entity)))
}
