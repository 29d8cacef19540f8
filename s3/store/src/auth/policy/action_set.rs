//! Sets of actions. Wildcards are expanded when a policy is parsed, so that a request only tests a bit.

use std::{collections::HashMap, sync::LazyLock};

use super::{action::Action, pattern::Pattern};

/// The name of each action in lowercase, and its [`alphabet`].
static NAMES: LazyLock<Vec<(String, u128)>> = LazyLock::new(|| {
    let names = Action::ALL.iter().map(|action| action.name().to_ascii_lowercase());
    names.map(|name| (name.clone(), alphabet(&name))).collect()
});

const WORD_BITS: usize = u64::BITS as usize;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ActionSet([u64; Action::ALL.len().div_ceil(WORD_BITS)]);

/// A cache of the action names in one policy, so that the wildcards of each are expanded only once.
#[derive(Default)]
pub(super) struct Expansions(HashMap<String, ActionSet>);

impl Expansions {
    /// Returns the actions that a name matches. The name may contain wildcards, and its case is
    /// ignored.
    pub(super) fn expand(&mut self, name: &str) -> ActionSet {
        *self.0.entry(name.to_ascii_lowercase()).or_insert_with_key(|name| {
            let pattern = Pattern::wildcards(name);
            let required = alphabet(name);
            let known = Action::ALL.iter().zip(&*NAMES);
            let possible = known.filter(|(_, (_, present))| required & !present == 0);
            possible
                .filter(|(_, (name, _))| pattern.matches_plain(name))
                .map(|(it, _)| *it)
                .collect()
        })
    }
}

/// Returns a bit set of the bytes in `name`, excluding wildcards. This is a quick filter: a pattern
/// can match only names that have all of its bits.
fn alphabet(name: &str) -> u128 {
    let literal = name.bytes().filter(|byte| !matches!(byte, b'*' | b'?'));
    literal.fold(0, |bits, byte| bits | 1 << byte.min(127))
}

impl ActionSet {
    pub(super) fn union(self, other: Self) -> Self {
        Self(std::array::from_fn(|word| self.0[word] | other.0[word]))
    }

    fn with(mut self, action: Action) -> Self {
        self.0[action as usize / WORD_BITS] |= 1 << (action as usize % WORD_BITS);
        self
    }

    pub(super) fn without(self, action: Action) -> Self {
        self.complement().with(action).complement()
    }

    pub(super) fn complement(self) -> Self {
        Self(self.0.map(|word| !word))
    }

    pub(super) fn contains(self, action: Action) -> bool {
        self.0[action as usize / WORD_BITS] >> (action as usize % WORD_BITS) & 1 == 1
    }

    pub(super) fn iter(self) -> impl Iterator<Item = Action> {
        Action::ALL.iter().copied().filter(move |action| self.contains(*action))
    }
}

impl FromIterator<Action> for ActionSet {
    fn from_iter<I: IntoIterator<Item = Action>>(actions: I) -> Self {
        actions.into_iter().fold(Self::default(), Self::with)
    }
}
