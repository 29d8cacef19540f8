//! Verifies an identity token, and derives the claims and groups that a role's session keeps from
//! it.

use std::collections::BTreeMap;

use super::{
    claims::{VerifiedToken, invalid},
    key_cache::KeyCache,
    token::Token,
};
use crate::{
    auth::{group_mapping, loading::Memberships, policy::key::SESSION_CLAIMS, providers},
    error::Result,
    metadata::{
        access::identity::{self, Entity, IdentityKind, Provider},
        codec,
        store::Store,
    },
};

/// The maximum number of groups that a session can join, because its session token lists them.
const MAX_GROUPS: usize = 32;
/// The maximum size of a claim that a session keeps, because those travel with every request. It is
/// OpenID Connect's limit for `sub`.
const MAX_CLAIM_BYTES: usize = 255;
const GROUPS_PER_READ: usize = 200;

pub struct WebIdentity {
    pub provider_name: String,
    pub provider: Provider,
    pub token: VerifiedToken,
}

impl WebIdentity {
    pub async fn verify(store: &Store, cache: &KeyCache, text: &str) -> Result<Self> {
        let token = Token::parse(text)?;
        let issuer = token.issuer()?;
        let unknown = || {
            invalid(
                "iss is not exactly the URL of a registered provider: see `dulse s3 provider list`",
            )
        };
        let provider_name = providers::name_of(issuer).map_err(|_| unknown())?.to_owned();
        let provider =
            identity::find::<Provider>(store.catalog(), IdentityKind::Provider, &provider_name)
                .await?;
        let provider = provider.filter(|provider| provider.url == issuer).ok_or_else(unknown)?;
        let keys = cache.keys(&provider, &token, &store.clock).await?;
        let token = token.verify(&provider, &keys, store.clock.wall_secs())?;
        Ok(Self { provider_name, provider, token })
    }

    /// Returns the claims that a session keeps, which are the values of the condition keys
    /// `jwt:NAME`.
    pub fn session_claims(&self) -> Result<BTreeMap<String, String>> {
        let mut claims = BTreeMap::new();
        for name in
            SESSION_CLAIMS.into_iter().filter(|name| !self.token.unusable.contains_key(*name))
        {
            let Some(value) = self.token.values(name).next().filter(|value| !value.is_empty())
            else {
                continue;
            };
            if value.len() > MAX_CLAIM_BYTES || value.contains(char::is_control) {
                let rule = format!(
                    "{name} can have at most {MAX_CLAIM_BYTES} bytes, and no control characters"
                );
                return Err(invalid(rule));
            }
            // Drop values with a slash: as a variable in a resource, `alice/x` would reach into the
            // prefix of `alice`.
            if name == "sub" || !value.contains('/') {
                claims.insert(name.to_owned(), value.to_owned());
            }
        }
        Ok(claims)
    }

    /// Returns the names of the session claims that the token has, but that
    /// [`Self::session_claims`] omits.
    pub fn withheld_claims(&self) -> Result<Vec<&'static str>> {
        let kept = self.session_claims()?;
        let is_sent = |name: &str| {
            self.token.unusable.contains_key(name)
                || self.token.values(name).any(|it| !it.is_empty())
        };
        Ok(SESSION_CLAIMS
            .into_iter()
            .filter(|name| is_sent(name) && !kept.contains_key(*name))
            .collect())
    }

    /// Describes the token's groups and the local groups that it joins, so that an administrator
    /// can find the names to map in the log. The text is empty if the role does not use groups.
    pub fn describe_groups(&self, role: &Entity, joined: &Memberships) -> String {
        let Some(claim) = group_mapping::claim(role) else { return String::new() };
        let theirs = Vec::from_iter(self.token.values(claim));
        let ours = Vec::from_iter(joined.keys());
        format!("; its claim {claim:?} has {theirs:?}, so it joins the groups {ours:?}")
    }

    /// Returns the existing local groups to which the role maps the token's groups.
    pub async fn groups(&self, store: &Store, role: &Entity) -> Result<Memberships> {
        let Some(claim) = group_mapping::claim(role) else { return Ok(Memberships::new()) };
        // Refuse the token if its groups are unknown, because one of them might have a Deny.
        if let Some(cause) = self.token.unusable.get(claim) {
            return Err(invalid(format_args!("the claim {claim:?} {cause}")));
        }
        let names = group_mapping::joined(role, self.token.values(claim));
        let names = Vec::from_iter(names);
        let mut groups = Memberships::new();
        for names in names.chunks(GROUPS_PER_READ) {
            let keys: Vec<String> =
                names.iter().map(|name| IdentityKind::Group.key(name)).collect();
            let rows = store.catalog().get(&keys).await?;
            for ((name, key), row) in names.iter().zip(&keys).zip(rows) {
                let group = row.map(|row| codec::decode::<Entity>(key, &row.value)).transpose()?;
                groups.extend(group.map(|group| ((*name).to_owned(), group.id)));
            }
        }
        if groups.len() <= MAX_GROUPS {
            Ok(groups)
        } else {
            Err(invalid(format_args!("{claim} names more than {MAX_GROUPS} existing groups")))
        }
    }
}
