//! What a statement is matched against: one action on one resource, with the values of its condition keys.

use std::{borrow::Cow, collections::BTreeMap};

use super::{
    action::Action,
    arn::{iam_arn, split_principal},
    key::{ANONYMOUS_USER_ID, Context, Key},
    minio_actions::OnMinio,
    work::{Abort, MAX_VALUE_BYTES, Work},
};
use crate::metadata::{access::identity::IdentityKind, rows::Tags};

/// The facts about a role's session that policies can test.
#[derive(Debug)]
pub struct RoleSession {
    /// The session's name, which the caller chooses.
    pub name: String,
    /// The value of `aws:userid`: the role's id, a colon, and the session's name.
    pub user_id: String,
    /// The user whose access key requested the session, if a key did.
    pub assumed_by: Option<String>,
    /// The provider whose identity token requested the session, if a token did.
    pub provider: Option<String>,
    pub issued_secs: u64,
    pub claims: BTreeMap<String, String>,
}

#[derive(Clone, Copy)]
pub struct Query<'a> {
    /// The principal's name, or `None` for an anonymous request.
    pub user: Option<&'a str>,
    pub generation: u64,
    /// The access key of the calling service account, if it is one of the root key's.
    pub service_account: Option<&'a str>,
    pub is_session: bool,
    pub role_session: Option<&'a RoleSession>,
    pub action: Action,
    pub on_minio: OnMinio<'a>,
    pub arn: &'a str,
    pub existing_tags: Option<&'a Tags>,
    pub request: &'a dyn Context,
    /// The request's work counter, which limits the cost of evaluating policies.
    pub work: &'a Work,
}

impl<'a> Query<'a> {
    pub(crate) fn anonymous(action: Action, arn: &'a str, request: &'a dyn Context) -> Self {
        Self {
            user: None,
            generation: 0,
            service_account: None,
            is_session: false,
            role_session: None,
            action,
            on_minio: OnMinio::Usual,
            arn,
            existing_tags: None,
            request,
            work: request.work(),
        }
    }

    /// Returns the value of a condition key, or `None` if the key is absent.
    pub(super) fn value(&self, key: &Key) -> Option<Cow<'a, str>> {
        self.work.spend(10);
        let value = match key {
            // A role has no `aws:username`, because all its sessions would share any resource that
            // is named after it.
            Key::UserName => {
                self.user.filter(|name| split_principal(name).0 == IdentityKind::User)?.into()
            }
            Key::UserId => {
                let of_session = self.role_session.map(|session| &*session.user_id);
                of_session.or(self.user).unwrap_or(ANONYMOUS_USER_ID).into()
            }
            Key::PrincipalArn => {
                self.work.spend(100);
                let (kind, name) = split_principal(self.user?);
                iam_arn(kind, name).into()
            }
            Key::TokenIssueTime if self.role_session.is_some() => {
                self.work.spend(100);
                self.role_session?.issued_secs.to_string().into()
            }
            Key::SessionClaim(name) if self.role_session.is_some() => {
                self.role_session?.claims.get(*name)?.into()
            }
            Key::PrincipalType => Cow::from(match self.user {
                None => "Anonymous",
                Some(_) if self.is_session => "AssumedRole",
                Some(_) => "User",
            }),
            Key::ExistingTag(_) | Key::RequestTag(_) => {
                let mut values = self.values(key);
                let first = values.next()?;
                if values.any(|other| other != first) {
                    self.work.abort(Abort::AmbiguousTag);
                }
                first.into()
            }
            _ if key.exists_for(self.action) => self.request.value(key)?,
            _ => return None,
        };
        self.is_short(&value).then_some(value)
    }

    /// Returns all values of a [multivalued key](Key::has_several_values).
    pub(super) fn values(&self, key: &Key) -> impl Iterator<Item = &'a str> {
        self.work.spend(20);
        let (existing, requested) = match key {
            _ if !key.exists_for(self.action) => (None, &[][..]),
            Key::ExistingTag(_) => (self.existing_tags, &[][..]),
            Key::Claim(_) => (None, self.request.claims()),
            _ => (None, self.request.request_tags()),
        };
        let requested = requested.iter().map(|(name, value)| (name, value));
        let tags = existing.into_iter().flatten().chain(requested);
        let values =
            tags.take_while(|_| self.work.spend(10)).filter_map(move |(name, value)| match key {
                Key::ExistingTag(wanted) | Key::RequestTag(wanted) | Key::Claim(wanted) => {
                    equals_ignoring_case(name, wanted, self.work).then_some(&**value)
                }
                _ => Some(&**name),
            });
        values.filter(|value| self.is_short(value))
    }

    pub(super) fn is_short(&self, value: &str) -> bool {
        if value.len() > MAX_VALUE_BYTES {
            self.work.abort(Abort::Oversized);
        }
        self.work.spend_comparing(value.len())
    }
}

pub(super) fn equals_ignoring_case(left: &str, right: &str, work: &Work) -> bool {
    let bytes = left.len() + right.len();
    if left.is_ascii() && right.is_ascii() {
        work.spend(6 + bytes / 2) && left.eq_ignore_ascii_case(right)
    } else {
        work.spend(60 + 20 * bytes) && left.to_lowercase() == right.to_lowercase()
    }
}
