//! What an authentic token says about its holder, and which of that can be relied on. Pure.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use crate::{
    error::{Error, Result, TokenFault},
    metadata::identity::Provider,
};

pub(super) const NO_IDENTITY: &str = "it reports a logout or another event: send the ID token";
const ELSEWHERE: &str = "is not in the token, as when a person has too many groups: have the provider send only those of this application";

pub struct Verified {
    pub subject: String,
    /// The first one that is registered.
    pub audience: String,
    /// As text, with an entry for each item of a list. A nested one is named `OUTER.INNER`. `aud` has only the
    /// registered audiences.
    pub claims: Vec<(String, String)>,
    /// The claims that are neither absent nor known, each with the reason.
    pub(crate) unusable: BTreeMap<String, &'static str>,
    /// The names in the provider's policy claim, if it has one.
    pub policies: BTreeSet<String>,
}

pub(crate) fn invalid(rule: impl std::fmt::Display) -> Error {
    Error::WebIdentity(TokenFault::Invalid, format!("invalid identity token: {rule}"))
}

/// Of a text or a list of texts, in which commas separate names.
fn listed_names(claim: &Value) -> BTreeSet<String> {
    let items = claim.as_array().map_or(std::slice::from_ref(claim), Vec::as_slice);
    let names = items.iter().filter_map(Value::as_str).flat_map(|text| text.split(','));
    names.map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

impl Verified {
    pub(crate) fn new(
        subject: &str,
        claims: &Map<String, Value>,
        provider: &Provider,
    ) -> Result<Self> {
        if claims.get("events").is_some_and(Value::is_object) {
            return Err(invalid(NO_IDENTITY));
        }
        let (audience, flattened, unusable) = Default::default();
        let named = provider.policy_claim.as_ref().and_then(|claim| claims.get(&claim.name));
        let policies = named.map(listed_names).unwrap_or_default();
        let mut token =
            Self { subject: subject.to_owned(), audience, claims: flattened, unusable, policies };
        claims.iter().for_each(|(name, value)| token.add(name, value, claims));
        token.claims.retain(|(name, value)| name != "aud" || provider.audiences.contains(value));
        let audience = token.values("aud").next().map(str::to_owned);
        token.audience = audience.ok_or_else(|| {
            invalid("aud contains none of the provider's audiences: if this is an access token, send the ID token")
        })?;
        if token.values("azp").any(|client| !provider.audiences.contains(client)) {
            return Err(invalid(
                "it was issued to a client (azp) that is not among the provider's audiences",
            ));
        }
        token.mark_ambiguous_claims(claims);
        // Many providers let their users enter any address.
        if token.values("email_verified").any(|value| value != "true") {
            token.unusable.insert("email".to_owned(), "is not verified");
        }
        let distributed = claims.get("_claim_names").and_then(Value::as_object);
        token
            .unusable
            .extend(distributed.into_iter().flatten().map(|(name, _)| (name.clone(), ELSEWHERE)));
        // Entra ID's other way to say so.
        if token.values("hasgroups").any(|value| value == "true") {
            token.unusable.insert("groups".to_owned(), ELSEWHERE);
        }
        Ok(token)
    }

    /// Policies ignore the case of a claim's name. So a custom `Groups`, which its holder may be able to set, must not
    /// pass for the `groups` beside it.
    fn mark_ambiguous_claims(&mut self, top_level: &Map<String, Value>) {
        let mut by_name = BTreeMap::<String, BTreeMap<&str, BTreeSet<&str>>>::new();
        // A null or an empty list has no entry in `claims`.
        for name in top_level.keys() {
            by_name.entry(name.to_lowercase()).or_default().entry(name).or_default();
        }
        for (name, value) in &self.claims {
            by_name.entry(name.to_lowercase()).or_default().entry(name).or_default().insert(value);
        }
        for (name, spellings) in by_name {
            if spellings.values().collect::<BTreeSet<_>>().len() > 1 {
                self.unusable.insert(name, "is in the token twice, with names that differ in case");
            }
        }
    }

    fn add(&mut self, name: &str, value: &Value, top_level: &Map<String, Value>) {
        match value {
            Value::Null => {}
            Value::String(text) => self.claims.push((name.to_owned(), text.clone())),
            Value::Bool(_) | Value::Number(_) => {
                self.claims.push((name.to_owned(), value.to_string()))
            }
            Value::Array(items) => items.iter().for_each(|item| self.add(name, item, top_level)),
            Value::Object(members) => {
                self.unusable.insert(
                    name.to_owned(),
                    "is an object: name one of its members, as OUTER.INNER",
                );
                for (inner, value) in members {
                    let path = format!("{name}.{inner}");
                    if !top_level.contains_key(&path) {
                        self.add(&path, value, top_level);
                    }
                }
            }
        }
    }

    pub fn values<'a>(&'a self, claim: &'a str) -> impl Iterator<Item = &'a str> {
        self.claims.iter().filter(move |(name, _)| name == claim).map(|(_, value)| &**value)
    }
}
