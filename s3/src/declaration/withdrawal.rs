//! Removes the policies that a file has declared, and no longer has.
//!
//! An omitted `policy`, `policies` or `managed-policies` is turned into an explicit one without them. A
//! policy with a Deny stays, because removing it could grant access, and so does one that the file has
//! never declared.

use std::collections::{BTreeMap, BTreeSet};

use dulse_s3_store::{
    auth::managed_policies,
    error::{Error, Result},
    metadata::{
        access::{
            bucket_policies,
            declared_policies::{self, DeclaredPolicies, HeldPolicy},
            identity::{Entity, IdentityKind},
        },
        codec,
        store::Store,
    },
};
use dulse_shared::text_file;
use serde_json::Value;

use super::declared::{Declaration, DeclaredBucket};

/// An entry's kind, such as `bucket`, and its name.
type Subject = (&'static str, String);

/// What a file has declared for each of its entries, before any withdrawal was added to it.
#[derive(Default)]
pub(super) struct Withdrawal {
    declared: BTreeMap<Subject, DeclaredPolicies>,
    /// The settings that keep some of their policies, although the file omits them.
    kept: BTreeMap<Subject, Vec<String>>,
}

/// The fields of a declared user, group or role that hold its policies.
struct PolicyFields<'a> {
    inline: &'a mut Option<BTreeMap<String, String>>,
    attached: &'a mut Option<BTreeSet<String>>,
}

impl Withdrawal {
    /// Adds the withdrawals to `file`.
    pub(super) async fn add_to(store: &Store, file: &mut Declaration) -> Result<Self> {
        let mut withdrawal = Self::default();
        for bucket in &mut file.buckets {
            withdrawal.add_to_bucket(store, bucket).await?;
        }
        for it in &mut file.users {
            let fields =
                PolicyFields { inline: &mut it.policies, attached: &mut it.managed_policies };
            withdrawal
                .add_to_entity(store, IdentityKind::User, ("user", it.name.clone()), fields)
                .await?;
        }
        for it in &mut file.groups {
            let fields =
                PolicyFields { inline: &mut it.policies, attached: &mut it.managed_policies };
            withdrawal
                .add_to_entity(store, IdentityKind::Group, ("group", it.name.clone()), fields)
                .await?;
        }
        for it in &mut file.roles {
            let fields =
                PolicyFields { inline: &mut it.policies, attached: &mut it.managed_policies };
            withdrawal
                .add_to_entity(store, IdentityKind::Role, ("role", it.name.clone()), fields)
                .await?;
        }
        Ok(withdrawal)
    }

    async fn add_to_bucket(&mut self, store: &Store, bucket: &mut DeclaredBucket) -> Result<()> {
        let subject = ("bucket", bucket.name.clone());
        let texts = bucket.policy.iter().filter(|text| !text.is_empty());
        self.declared
            .insert(subject.clone(), texts.map(|text| HeldPolicy::Bucket { text }).collect());
        if bucket.policy.is_some() {
            return Ok(());
        }
        let stored = match bucket_policies::find(store, &bucket.name).await {
            Ok((_, Some(stored))) => stored.text,
            Ok(_) | Err(Error::NoSuchBucket) => return Ok(()),
            Err(error) => return Err(error),
        };
        let earlier = declared_policies::read(store.catalog(), &holder(&subject)).await?;
        if earlier.contains(HeldPolicy::Bucket { text: &stored }) && only_allows(&stored) {
            bucket.policy = Some(String::new());
        }
        Ok(())
    }

    async fn add_to_entity(
        &mut self,
        store: &Store,
        kind: IdentityKind,
        subject: Subject,
        PolicyFields { inline, attached }: PolicyFields<'_>,
    ) -> Result<()> {
        let texts = inline.iter().flatten().map(|(name, text)| HeldPolicy::Inline { name, text });
        let names = attached.iter().flatten().map(|name| HeldPolicy::Attached { name });
        self.declared.insert(subject.clone(), texts.chain(names).collect());
        let Some(stored) = codec::get::<Entity>(store.catalog(), kind.key(&subject.1)).await?
        else {
            return Ok(());
        };
        let stored = stored.value;
        let earlier = declared_policies::read(store.catalog(), &holder(&subject)).await?;
        let kept = self.kept.entry(subject).or_default();

        let mut policies = stored.policies.clone();
        policies.retain(|name, text| {
            !(earlier.contains(HeldPolicy::Inline { name, text }) && only_allows(text))
        });
        if inline.is_none() && policies != stored.policies {
            kept.extend((!policies.is_empty()).then(|| "policies".to_owned()));
            *inline = Some(policies);
        }

        let mut names = stored.attached.clone();
        for name in &stored.attached {
            if attached.is_none()
                && earlier.contains(HeldPolicy::Attached { name })
                && only_allows(&managed_policies::require(store, name).await?.document)
            {
                names.remove(name);
            }
        }
        if names != stored.attached {
            kept.extend((!names.is_empty()).then(|| "managed policies".to_owned()));
            *attached = Some(names);
        }
        Ok(())
    }

    /// The settings of an entry that keep some policies although the file omits them.
    pub(super) fn kept(&self, kind: &'static str, name: &str) -> Vec<String> {
        self.kept.get(&(kind, name.to_owned())).cloned().unwrap_or_default()
    }

    /// Records the policies that the file declares for an entry, once that is applied.
    pub(super) async fn record(&self, store: &Store, kind: &'static str, name: &str) -> Result<()> {
        let subject = (kind, name.to_owned());
        let Some(policies) = self.declared.get(&subject) else { return Ok(()) };
        declared_policies::write(store.catalog(), &holder(&subject), policies).await
    }
}

fn holder((kind, name): &Subject) -> String {
    format!("{kind}/{name}")
}

/// Whether every statement of a policy is an Allow.
fn only_allows(text: &str) -> bool {
    let document: Value = serde_json::from_str(text_file::without_marks(text)).unwrap_or_default();
    let statements = &document["Statement"];
    let statements = statements.as_array().map_or(std::slice::from_ref(statements), Vec::as_slice);
    statements.iter().all(|statement| statement["Effect"] == "Allow")
}
