//! Parses a policy's JSON strictly, so that no element is silently ignored.

use std::{collections::BTreeMap, fmt};

use dulse_shared::text_file;
use serde::de::{self, Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};

/// A JSON value in a policy. Numbers and booleans are converted to text, which means the same in a
/// policy.
pub(super) enum Json {
    Text(String),
    List(Vec<Json>),
    Object(Members),
}

pub(super) type Members = BTreeMap<String, Json>;

impl Json {
    pub(super) fn into_object(self, name: &str) -> Result<Members, String> {
        match self {
            Self::Object(members) => Ok(members),
            _ => Err(format!("{name} must be a JSON object")),
        }
    }

    pub(super) fn into_text(self, name: &str) -> Result<String, String> {
        match self {
            Self::Text(text) => Ok(text),
            _ => Err(format!("{name} must be a string")),
        }
    }

    /// Converts the value to a non-empty list. A single value counts as a list of one.
    pub(super) fn into_list(self, name: &str) -> Result<Vec<Self>, String> {
        match self {
            Self::List(items) if items.is_empty() => Err(format!("{name} must not be empty")),
            Self::List(items) => Ok(items),
            single => Ok(vec![single]),
        }
    }

    pub(super) fn into_texts(self, name: &str) -> Result<Vec<String>, String> {
        self.into_list(name)?.into_iter().map(|item| item.into_text(name)).collect()
    }
}

/// Parses a policy document into its members. A byte order mark is ignored.
pub(super) fn parse_document(text: &str) -> Result<Members, String> {
    let json = serde_json::from_str::<Json>(text_file::without_marks(text));
    json.map_err(|error| error.to_string())?.into_object("a policy")
}

/// Converts a policy's `Statement` member, which is required, to a list.
pub(super) fn statement_list(member: Option<Json>) -> Result<Vec<Json>, String> {
    member.ok_or("Statement is required")?.into_list("Statement")
}

/// Fails if any member is left after a parser has removed those that it knows.
pub(super) fn refuse_remaining(members: &Members) -> Result<(), String> {
    members.keys().next().map_or(Ok(()), |name| Err(format!("the element {name:?} is unknown")))
}

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(JsonVisitor)
    }
}

struct JsonVisitor;

macro_rules! visit_as_text {
    ($($method:ident($kind:ty))*) => {
        $(fn $method<E>(self, value: $kind) -> Result<Json, E> {
            Ok(Json::Text(value.to_string()))
        })*
    };
}

impl<'de> Visitor<'de> for JsonVisitor {
    type Value = Json;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string, number, boolean, list or object")
    }

    visit_as_text! { visit_str(&str) visit_bool(bool) visit_i64(i64) visit_u64(u64) visit_f64(f64) }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Json, A::Error> {
        std::iter::from_fn(|| items.next_element().transpose())
            .collect::<Result<_, _>>()
            .map(Json::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Json, A::Error> {
        let mut members = Members::new();
        while let Some((name, value)) = entries.next_entry::<String, Json>()? {
            if members.insert(name.clone(), value).is_some() {
                return Err(de::Error::custom(format!("the element {name:?} is given twice")));
            }
        }
        Ok(Json::Object(members))
    }
}
