//! Sets of actions. Wildcards are expanded when a policy is parsed, so that a request only tests a bit.

use std::{collections::HashMap, sync::LazyLock};

use super::{action::Action, pattern::Pattern};

static LOWERCASE_NAMES: LazyLock<Vec<String>> =
    LazyLock::new(|| Action::ALL.iter().map(|action| action.name().to_ascii_lowercase()).collect());

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ActionSet(u128);

const _: () = assert!(Action::ALL.len() <= u128::BITS as usize);

/// The names in one policy, so that each is expanded once.
#[derive(Default)]
pub(super) struct Expansions(HashMap<String, ActionSet>);

impl Expansions {
    /// The actions that a name with wildcards means. Names are not case-sensitive.
    pub(super) fn expand(&mut self, name: &str) -> ActionSet {
        *self.0.entry(name.to_ascii_lowercase()).or_insert_with_key(|name| {
            let pattern = Pattern::wildcards(name);
            let known = Action::ALL.iter().zip(&*LOWERCASE_NAMES);
            known.filter(|(_, name)| pattern.matches_plain(name)).map(|(it, _)| *it).collect()
        })
    }
}

impl ActionSet {
    pub(super) fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub(super) fn without(self, action: Action) -> Self {
        Self(self.0 & !(1 << action as u32))
    }

    pub(super) fn complement(self) -> Self {
        Self(!self.0)
    }

    pub(super) fn contains(self, action: Action) -> bool {
        self.0 >> action as u32 & 1 == 1
    }

    pub(super) fn iter(self) -> impl Iterator<Item = Action> {
        Action::ALL.iter().copied().filter(move |action| self.contains(*action))
    }
}

impl FromIterator<Action> for ActionSet {
    fn from_iter<I: IntoIterator<Item = Action>>(actions: I) -> Self {
        Self(actions.into_iter().fold(0, |bits, action| bits | 1 << action as u32))
    }
}
