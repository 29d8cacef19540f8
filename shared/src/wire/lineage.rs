//! The lineage: the history by which the masters, the catalog database and the volume servers
//! detect a rollback or a clone. This file has the only comparison of two lineages.
//!
//! A position alone repeats after a rollback. So every lineage epoch has a random token, and two
//! histories that forked differ in each later token.

use std::{cmp::Ordering, fmt, iter::successors, str::FromStr};

use rand::{TryRng, rngs::SysRng};
use serde::{Deserialize, Serialize};

use crate::{
    clock::Clock,
    id::{ClusterId, ServerId},
};

/// How densely a lineage samples its history. It keeps the tokens of this many of its latest
/// epochs, and of as many of the latest multiples of 2, 4, 8 and so on.
const DENSITY: u64 = 8;
/// The highest lineage epoch, which lasts nine years at a million epochs per second. It keeps the
/// text form of a lineage below 4,000 bytes.
const MAX_EPOCH: u64 = 1 << 48;
const TOKEN_DIGITS: usize = 16;

/// The history of a store, for detecting rollbacks: a count of lineage epochs, and the random
/// tokens of a sample of them that thins out with age.
///
/// The text form is the lineage epoch, a colon, and the tokens in hexadecimal, newest first. The
/// default is the lineage without epochs, from which all others descend.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Lineage {
    epoch: u64,
    /// The tokens of the sampled lineage epochs, newest first, in the order of [`sampled_epochs`].
    /// Older ones may be omitted.
    tokens: Vec<u64>,
}

/// How one lineage relates to another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Relation {
    /// Both lineages have the same history.
    Same,
    /// The other lineage continues this one.
    Ancestor,
    /// This lineage continues the other.
    Descendant,
    /// Each lineage has epochs that the other lacks.
    Diverged,
}

impl Lineage {
    /// Generates the token for a new lineage epoch. Asks the kernel and mixes in the time, because
    /// a process that resumes from a memory snapshot would repeat the output of its own generator.
    pub fn random_token() -> u64 {
        SysRng.try_next_u64().unwrap_or_else(|_| rand::random()) ^ Clock::System.wall_ns()
    }

    /// The number of lineage epochs so far.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Returns this lineage extended by one epoch, which has the given token.
    #[must_use]
    pub fn advanced(&self, token: u64) -> Self {
        let epoch = self.epoch + 1;
        let kept = self.samples().filter(|(sampled, _)| is_sampled(*sampled, epoch));
        Self { epoch, tokens: [token].into_iter().chain(kept.map(|(_, token)| token)).collect() }
    }

    /// Returns a copy of this lineage that keeps only its latest token.
    #[must_use]
    pub fn head(&self) -> Self {
        Self { epoch: self.epoch, tokens: self.tokens.iter().copied().take(1).collect() }
    }

    /// Returns how this lineage relates to `other`.
    ///
    /// Lineages of one history are never [`Relation::Diverged`], however far apart. A fork is
    /// always detected while the longer branch has at most four times as many epochs as the
    /// shorter, or at most eight epochs.
    pub fn compare(&self, other: &Self) -> Relation {
        let newest_common = self.samples().find_map(|(epoch, token)| {
            other.samples().find(|(theirs, _)| *theirs == epoch).map(|(_, theirs)| (token, theirs))
        });
        if newest_common.is_some_and(|(ours, theirs)| ours != theirs) {
            return Relation::Diverged;
        }
        match self.epoch.cmp(&other.epoch) {
            Ordering::Equal => Relation::Same,
            Ordering::Less => Relation::Ancestor,
            Ordering::Greater => Relation::Descendant,
        }
    }

    /// Whether this lineage is the same as `other`, or continues it.
    pub fn includes(&self, other: &Self) -> bool {
        matches!(self.compare(other), Relation::Same | Relation::Descendant)
    }

    fn samples(&self) -> impl Iterator<Item = (u64, u64)> {
        sampled_epochs(self.epoch).zip(self.tokens.iter().copied())
    }
}

fn is_sampled(epoch: u64, latest: u64) -> bool {
    (latest - epoch) >> epoch.trailing_zeros() < DENSITY
}

/// Returns the epochs whose tokens a lineage at epoch `latest` keeps, newest first.
fn sampled_epochs(latest: u64) -> impl Iterator<Item = u64> {
    let previous = move |epoch: &u64| {
        let mut candidate = epoch.checked_sub(1)?;
        while candidate > 0 && !is_sampled(candidate, latest) {
            // Only a multiple of a higher power of two can be sampled further back.
            candidate &= candidate - 1;
        }
        Some(candidate)
    };
    successors(Some(latest), previous).take_while(|epoch| *epoch > 0)
}

impl fmt::Display for Lineage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:", self.epoch)?;
        self.tokens.iter().try_for_each(|token| write!(f, "{token:0TOKEN_DIGITS$x}"))
    }
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid lineage: expected an epoch, a colon, and tokens of 16 hex digits")]
#[non_exhaustive]
pub struct ParseLineageError;

impl FromStr for Lineage {
    type Err = ParseLineageError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (epoch, digits) = text.split_once(':').ok_or(ParseLineageError)?;
        let epoch: u64 = epoch.parse().map_err(|_| ParseLineageError)?;
        let counts = usize::from(epoch > 0)..=sampled_epochs(epoch).count();
        let is_valid = epoch <= MAX_EPOCH
            && digits.len() % TOKEN_DIGITS == 0
            && counts.contains(&(digits.len() / TOKEN_DIGITS))
            && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
        let token = |at| u64::from_str_radix(digits.get(at..at + TOKEN_DIGITS)?, 16).ok();
        let tokens = || (0..digits.len()).step_by(TOKEN_DIGITS).map(token).collect();
        let tokens = is_valid.then(tokens).flatten().ok_or(ParseLineageError)?;
        Ok(Self { epoch, tokens })
    }
}

crate::json_text!(Lineage);

/// The leader's request that a volume server store the masters' lineage. The response is a
/// [`LineageReply`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LineageOffer {
    /// The id of the masters' cluster.
    pub cluster: ClusterId,
    /// The volume server that the request is meant for.
    pub server: ServerId,
    /// The masters' current lineage.
    pub lineage: Lineage,
    /// The latest lineage that the masters know this server to have stored.
    pub confirmed: Lineage,
    /// A conflicting lineage that the server may overwrite, because the masters have recorded the
    /// rollback that it proves.
    pub replaces: Option<Lineage>,
}

/// What a volume server did with a [`LineageOffer`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LineageReply {
    /// The server has stored the lineage on its disk.
    Stored,
    /// The server found no rollback, but cannot write the lineage to disk.
    Unwritable,
    /// The masters were rolled back: they lack epochs of this lineage, which the server keeps.
    MastersRolledBack(Lineage),
    /// The server was rolled back: it has lost epochs that it had stored, and keeps this lineage.
    ServerRolledBack(Lineage),
}

impl LineageOffer {
    /// Creates an offer that replaces no conflicting lineage.
    pub fn new(cluster: ClusterId, server: ServerId, lineage: Lineage, confirmed: Lineage) -> Self {
        Self { cluster, server, lineage, confirmed, replaces: None }
    }

    /// Returns the refusal if the server must keep its lineage `held`, because that is evidence of
    /// a rollback. Returns `None` if it may store the offered one.
    pub fn refusal(&self, held: &Lineage) -> Option<LineageReply> {
        if self.replaces.as_ref() == Some(held) {
            None
        } else if !self.lineage.includes(held) {
            Some(LineageReply::MastersRolledBack(held.clone()))
        } else if !held.includes(&self.confirmed) {
            Some(LineageReply::ServerRolledBack(held.clone()))
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn extended(base: &Lineage, epochs: u64, branch: u64) -> Lineage {
        (0..epochs).fold(base.clone(), |record, _| record.advanced(branch << 32 | record.epoch))
    }

    proptest! {
        #[test]
        fn records_of_one_history_never_diverge(first in 0..600_u64, later in 1..600_u64) {
            let old = extended(&Lineage::default(), first, 0);
            let new = extended(&old, later, 0);
            prop_assert_eq!(old.compare(&new), Relation::Ancestor);
            prop_assert_eq!(new.compare(&old), Relation::Descendant);
            prop_assert_eq!(new.compare(&old.head()), Relation::Descendant);
            prop_assert_eq!(new.head().compare(&new), Relation::Same);
            prop_assert_eq!(new.to_string().parse(), Ok(new));
        }

        #[test]
        fn a_fork_is_found_within_the_stated_distance(
            common in 0..600_u64,
            shorter in 1..100_u64,
            extra in 0..400_u64,
        ) {
            let base = extended(&Lineage::default(), common, 0);
            let longer = (shorter + extra).min((4 * shorter).max(8));
            let one = extended(&base, shorter, 1);
            let other = extended(&base, longer, 2);
            prop_assert_eq!(one.compare(&other), Relation::Diverged);
            prop_assert_eq!(other.compare(&one), Relation::Diverged);
        }

        #[test]
        fn the_sampled_epochs_are_enumerated_completely(latest in 0..3_000_u64) {
            let expected = (1..=latest).rev().filter(|epoch| is_sampled(*epoch, latest));
            prop_assert!(sampled_epochs(latest).eq(expected));
        }
    }

    #[test]
    fn the_text_of_a_record_fits_the_file_of_a_volume_server() {
        // Beside a version and a checksum.
        let capacity = 4_096 - 5;
        for epoch in [MAX_EPOCH - 1, MAX_EPOCH] {
            assert!(sampled_epochs(epoch).count() * TOKEN_DIGITS + 20 <= capacity);
        }
    }

    #[test]
    fn invalid_text_is_refused() {
        let token = "00000000000000ab";
        let too_many = format!("1:{token}{token}");
        let too_late = format!("{}:{token}", u64::MAX);
        for text in ["", "1", "1:", "1:ab", "x:", "1:+0000000000000ab", &too_many, &too_late] {
            assert_eq!(text.parse::<Lineage>(), Err(ParseLineageError), "{text}");
        }
    }
}
