//! Records which policies a declaration has given to a bucket, user, group or role, so that they can be
//! removed once it no longer has them.

use std::collections::BTreeSet;

use dulse_catalog::Catalog;
use serde::{Deserialize, Serialize};

use crate::{
    error::Result,
    metadata::{
        codec::{self, RowValue},
        keys::Table,
        transaction::Transaction,
    },
    protocol::sha256::Sha256,
};

/// The digests of one holder's declared policies. A policy that was changed in another way has another
/// digest, and so no longer counts as declared.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeclaredPolicies {
    digests: BTreeSet<String>,
}

impl RowValue for DeclaredPolicies {
    const NEWEST_FORMAT: u32 = 9;
}

/// A policy as its holder has it.
#[derive(Clone, Copy)]
pub enum HeldPolicy<'a> {
    Bucket { text: &'a str },
    Inline { name: &'a str, text: &'a str },
    Attached { name: &'a str },
}

impl HeldPolicy<'_> {
    fn digest(self) -> String {
        let described = match self {
            Self::Bucket { text } => format!("bucket\0{text}"),
            Self::Inline { name, text } => format!("inline\0{name}\0{text}"),
            Self::Attached { name } => format!("attached\0{name}"),
        };
        Sha256::of(described).hex()
    }
}

impl DeclaredPolicies {
    pub fn contains(&self, policy: HeldPolicy<'_>) -> bool {
        self.digests.contains(&policy.digest())
    }
}

impl<'a> FromIterator<HeldPolicy<'a>> for DeclaredPolicies {
    fn from_iter<I: IntoIterator<Item = HeldPolicy<'a>>>(policies: I) -> Self {
        Self { digests: policies.into_iter().map(HeldPolicy::digest).collect() }
    }
}

/// `holder` is a kind and a name, such as `bucket/photos`.
pub async fn read(catalog: &dyn Catalog, holder: &str) -> Result<DeclaredPolicies> {
    let row = codec::get(catalog, Table::DeclaredPolicies.key(holder)).await?;
    Ok(row.map(|row| row.value).unwrap_or_default())
}

pub async fn write(catalog: &dyn Catalog, holder: &str, policies: &DeclaredPolicies) -> Result<()> {
    let mut txn = Transaction::new(catalog);
    let key = Table::DeclaredPolicies.key(holder);
    loop {
        let stored = txn.get::<DeclaredPolicies>(key.clone()).await?;
        if stored.map(|row| row.value).unwrap_or_default() == *policies {
            return Ok(());
        }
        if policies.digests.is_empty() {
            txn.writes.delete(key.clone());
        } else {
            txn.writes.put(key.clone(), policies)?;
        }
        if txn.commit().await? {
            return Ok(());
        }
    }
}
