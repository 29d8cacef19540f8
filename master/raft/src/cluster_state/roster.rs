//! The roster: the volume servers that belong to the cluster, from feature level 4 on. All changes
//! are pure and deterministic.
//!
//! A server leaves the roster only when an operator forgets it. Each entry has the server's latest
//! random token, which distinguishes its data directory from older copies. The server stores a
//! token before presenting it, so the original directory has the roster's token even if either side
//! crashes.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use dulse_shared::{
    id::ServerId,
    wire::{DiskType, Incarnation},
};
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Roster {
    /// The token generation of the latest entry, even if that entry has since been removed.
    generation: u64,
    pub servers: BTreeMap<ServerId, Arc<RosterEntry>>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RosterEntry {
    /// The server's public address. Its host identifies the machine.
    pub url: String,
    pub cluster_url: String,
    pub data_center: String,
    pub rack: String,
    pub disks: BTreeSet<DiskType>,
    pub run: Incarnation,
    /// The server's latest token, or `None` until the server has generated one.
    pub token: Option<u64>,
    /// The token generation: a counter that orders the entries of all servers. In a proposal, it is
    /// the value that the server presented.
    pub generation: u64,
    /// The token generation of another copy of the directory that has diverged from this one. Only
    /// entries from feature level 4 have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rival_generation: Option<u64>,
}

/// The tokens that a server presents with each heartbeat, to prove that its data directory is not
/// an older copy.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TokenClaim {
    /// The token generation of the last token that the server knows the roster to have recorded.
    pub generation: u64,
    /// The last token known to be in the roster, and the tokens that the server has generated
    /// since.
    pub tokens: Vec<u64>,
}

impl Roster {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub fn entry(&self, server: ServerId) -> Option<&RosterEntry> {
        self.servers.get(&server).map(|entry| &**entry)
    }

    /// Adds or replaces a server's entry, but only if its current token generation is still
    /// `replaces`, so that only one of two competing directories succeeds.
    pub(super) fn enroll(&mut self, server: ServerId, entry: &RosterEntry, replaces: Option<u64>) {
        if self.entry(server).map(|known| known.generation) == replaces {
            self.generation = self.generation.max(entry.generation).saturating_add(1);
            let entry = RosterEntry { generation: self.generation, ..entry.clone() };
            self.servers.insert(server, Arc::new(entry));
        }
    }
}

impl RosterEntry {
    /// Whether the directory that presents `claim` has all the history that this entry records. It
    /// may have more, if this master lags or was restored.
    pub fn is_met_by(&self, claim: &TokenClaim) -> bool {
        self.token.is_none_or(|token| claim.tokens.contains(&token))
            || (claim.generation > self.generation && !self.is_rival(claim))
    }

    fn is_rival(&self, claim: &TokenClaim) -> bool {
        self.rival_generation == Some(claim.generation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::server;

    fn claim(generation: u64, tokens: &[u64]) -> TokenClaim {
        TokenClaim { generation, tokens: tokens.to_vec() }
    }

    fn enroll(roster: &mut Roster, claim: &TokenClaim, replaces: Option<u64>) {
        let entry = RosterEntry {
            rival_generation: None,
            url: String::new(),
            cluster_url: String::new(),
            data_center: String::new(),
            rack: String::new(),
            disks: BTreeSet::new(),
            run: Incarnation(1),
            token: claim.tokens.last().copied(),
            generation: claim.generation,
        };
        roster.enroll(server(1), &entry, replaces);
    }

    fn accepts(roster: &Roster, claim: &TokenClaim) -> bool {
        roster.entry(server(1)).unwrap().is_met_by(claim)
    }

    #[test]
    fn of_two_directories_with_one_history_the_first_to_enroll_is_the_server() {
        let mut roster = Roster::default();
        enroll(&mut roster, &claim(0, &[10]), None);
        let original = claim(1, &[10, 11]);
        let copy = claim(1, &[10, 12]);
        assert!(accepts(&roster, &original) && accepts(&roster, &copy));
        enroll(&mut roster, &original, Some(1));
        enroll(&mut roster, &copy, Some(1));
        assert!(!accepts(&roster, &copy) && !accepts(&roster, &TokenClaim::default()));
        // It crashed before it learned that its token was recorded.
        assert!(accepts(&roster, &claim(1, &[10, 11, 13])));
    }

    #[test]
    fn a_directory_that_is_ahead_of_the_masters_is_accepted() {
        let mut roster = Roster::default();
        enroll(&mut roster, &claim(0, &[10]), None);
        assert!(accepts(&roster, &claim(7, &[16, 17])));
    }

    #[test]
    fn an_original_that_was_given_up_stays_refused() {
        let mut roster = Roster::default();
        let original = claim(7, &[16, 17]);
        enroll(&mut roster, &original, None);
        enroll(&mut roster, &claim(1, &[10, 12]), Some(8));
        assert!(!accepts(&roster, &claim(8, &[17, 18])));
    }
}
