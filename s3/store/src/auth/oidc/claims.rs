//! The claims of an authentic identity token, and which of them can be relied on. This file does no
//! I/O.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use crate::{
    error::{Error, Result, TokenFault},
    metadata::access::identity::Provider,
};

pub(super) const NO_IDENTITY: &str = "it reports a logout or another event: send the ID token";
const ELSEWHERE: &str = "is not in the token, as when a person has too many groups: have the provider send only those of this application";

pub struct VerifiedToken {
    pub subject: String,
    /// The first of the token's audiences that is registered for the provider.
    pub audience: String,
    /// The token's claims as name and text pairs, with one pair for each item of a list. A nested
    /// claim is named `OUTER.INNER`. For `aud`, only the registered audiences are kept.
    pub claims: Vec<(String, String)>,
    /// The claims whose values are unknown or cannot be trusted, each with the reason. They must
    /// not be treated as absent.
    pub(crate) unusable: BTreeMap<String, &'static str>,
    /// The policy names that the token lists in the provider's policy claim, if the provider has
    /// one.
    pub policies: BTreeSet<String>,
}

pub(crate) fn invalid(rule: impl std::fmt::Display) -> Error {
    Error::WebIdentity(TokenFault::Invalid, format!("invalid identity token: {rule}"))
}

/// Returns the comma-separated names in a claim, which is a string or a list of strings.
fn listed_names(claim: &Value) -> BTreeSet<String> {
    let items = claim.as_array().map_or(std::slice::from_ref(claim), Vec::as_slice);
    let names = items.iter().filter_map(Value::as_str).flat_map(|text| text.split(','));
    names.map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

impl VerifiedToken {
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
        // Many providers let their users enter any email address.
        if token.values("email_verified").any(|value| value != "true") {
            token.unusable.insert("email".to_owned(), "is not verified");
        }
        let distributed = claims.get("_claim_names").and_then(Value::as_object);
        token
            .unusable
            .extend(distributed.into_iter().flatten().map(|(name, _)| (name.clone(), ELSEWHERE)));
        // Entra ID's other way to say that the groups did not fit in the token.
        if token.values("hasgroups").any(|value| value == "true") {
            token.unusable.insert("groups".to_owned(), ELSEWHERE);
        }
        Ok(token)
    }

    /// Marks claims as unusable if their names differ only in case and their values differ.
    /// Policies ignore the case of a claim's name, so a custom `Groups`, which a user may be able
    /// to set, could pass for the real `groups`.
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
