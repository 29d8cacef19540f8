//! Registering, changing and deleting OpenID Connect providers.

use super::{
    oidc::{discovery::secure_url, key_set::KeySet},
    policy::arn::principal_name,
    registry::{self, CONSOLE_TAGS, check_tags, check_text, invalid, over_limit},
};
use crate::{
    error::Result,
    metadata::{
        access::{
            generations,
            identity::{IdentityKind, MAX_NAME_BYTES, Provider},
        },
        store::Store,
    },
    protocol::connection::tls_config,
};

const KIND: IdentityKind = IdentityKind::Provider;
/// The maximum number of audiences per provider, as on AWS.
const MAX_AUDIENCES: usize = 100;
const MAX_THUMBPRINTS: usize = 5;
/// The maximum size of a provider's CA certificates, and of its pinned keys, so that the row fits
/// in a commit.
const MAX_FILE_BYTES: usize = 16 << 10;

/// Returns the provider name for an issuer URL, which is the URL without its scheme. Fails if the
/// URL is not a valid issuer.
pub fn name_of(url: &str) -> Result<&str> {
    let name = url.strip_prefix("https://").or(url.strip_prefix("http://"));
    let is_plain = |name: &&str| {
        name.len() <= MAX_NAME_BYTES
            && name.bytes().all(|byte| byte.is_ascii_graphic() && !b"?#*@\\".contains(&byte))
    };
    name.filter(is_plain).filter(|_| secure_url(url).is_ok()).ok_or_else(|| {
        invalid(format!(
            "an issuer must be https://HOST[/PATH] without a query, of at most {MAX_NAME_BYTES} bytes; \
             http:// is accepted only on loopback"
        ))
    })
}

/// Builds a new provider without storing it.
pub fn draft(store: &Store, url: &str) -> Provider {
    let created_ms = registry::now_ms(store);
    let id = store.random().max(1);
    Provider { created_ms, id, url: url.to_owned(), ..Provider::default() }
}

pub fn check(provider: &Provider) -> Result<()> {
    check_tags(KIND, &provider.tags)?;
    if provider.audiences.len() > MAX_AUDIENCES || provider.thumbprints.len() > MAX_THUMBPRINTS {
        let limits = format!("{MAX_AUDIENCES} audiences and {MAX_THUMBPRINTS} thumbprints");
        return Err(over_limit(format!("a provider can have at most {limits}")));
    }
    for text in provider.audiences.iter().chain(&provider.thumbprints) {
        check_text("an audience or a thumbprint", text, MAX_NAME_BYTES)?;
    }
    if let Some(claim) = &provider.policy_claim {
        check_text("a claim's name", &claim.name, MAX_NAME_BYTES)?;
    }
    if provider.audiences.contains("") {
        return Err(invalid("an audience must not be empty".to_owned()));
    }
    if let Some(client) =
        provider.tags.get(CONSOLE_TAGS[0]).filter(|it| !provider.audiences.contains(*it))
    {
        return Err(invalid(format!(
            "the console's client id {client:?} must be one of the audiences"
        )));
    }
    if [&provider.certificates, &provider.keys]
        .into_iter()
        .flatten()
        .any(|it| it.len() > MAX_FILE_BYTES)
    {
        return Err(over_limit(format!(
            "a CA file or a file of keys can have at most {MAX_FILE_BYTES} bytes"
        )));
    }
    tls_config(provider.certificates.as_deref(), false).map_err(invalid)?;
    provider
        .keys
        .as_ref()
        .map_or(Ok(()), |keys| KeySet::parse(keys.as_bytes()).map(drop).map_err(invalid))
}

/// Fails if the new pinned keys have none in common with the old ones. Kubernetes clusters share
/// the same issuer by default, so a second cluster's keys would lock the first out and take over
/// its roles.
pub fn check_rotation(before: &Provider, provider: &Provider) -> Result<()> {
    let keys = |it: &Provider| KeySet::parse(it.keys.as_ref()?.as_bytes()).ok();
    match keys(before).zip(keys(provider)) {
Some((old, new)) if !old.overlaps(&new) => Err(invalid("the file has none of the provider's present keys. If it is another cluster's, give that its own issuer. \
             To replace all keys, first remove them with `dulse s3 provider set URL --keys-file /dev/null`".to_owned())),
_ => Ok(()),
}
}

pub async fn create(store: &Store, provider: &Provider) -> Result<()> {
    let name = name_of(&provider.url)?;
    check(provider)?;
    let mut txn = store.begin();
    loop {
        registry::reserve(store, &mut txn, KIND, name).await?;
        let generation = generations::of_new(&mut txn, &principal_name(KIND, name)).await?;
        txn.writes.put(KIND.key(name), &Provider { generation, ..provider.clone() })?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}

pub async fn edit(store: &Store, name: &str, change: impl Fn(&mut Provider)) -> Result<()> {
    let mut txn = store.begin();
    loop {
        let mut provider = registry::read(&mut txn, KIND, name).await?;
        change(&mut provider);
        check(&provider)?;
        txn.writes.put(KIND.key(name), &provider)?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}

/// Deletes a provider, which ends its sessions. Trust policies that name it remain, but do not
/// admit a later provider of the same name.
pub async fn delete(store: &Store, name: &str) -> Result<()> {
    let mut txn = store.begin();
    loop {
        registry::read::<Provider>(&mut txn, KIND, name).await?;
        registry::serialize(&mut txn).await?;
        generations::stage_next(&mut txn, &principal_name(KIND, name)).await?;
        txn.writes.delete(KIND.key(name));
        if txn.commit().await? {
            return Ok(());
        }
    }
}
