//! Decides which of the rosters on a server's disks is the server's own. It does no I/O.
//!
//! A disk from another machine brings that machine's roster, and perhaps its master. Following
//! either would cost this machine its master, so a doubtful case is refused.

use std::path::Path;

use dulse_shared::id::ServerId;

use super::roster::DiskRoster;

/// The evidence in one data directory about which server owns it.
pub(super) struct OwnerEvidence<'a> {
    pub(super) dir: &'a Path,
    pub(super) disk: ServerId,
    pub(super) roster: Option<&'a DiskRoster>,
    pub(super) has_master: bool,
}

/// The error that two directories belong to different servers, and either of those may be this
/// server.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct AmbiguousOwner<'a>(pub(super) &'a Path, pub(super) &'a Path);

/// Selects the newest roster of the server that owns the most directories. `None` if no directory
/// has a roster.
pub(super) fn own_roster<'a>(
    claims: &[OwnerEvidence<'a>],
) -> Result<Option<&'a DiskRoster>, AmbiguousOwner<'a>> {
    let rosters = || claims.iter().filter_map(|claim| Some((claim.dir, claim.roster?)));
    let disks_of = |roster: &DiskRoster| -> Vec<ServerId> {
        let agrees =
            |claim: &&OwnerEvidence<'_>| claim.roster.is_some_and(|r| r.has_same_owner(roster));
        claims.iter().filter(agrees).map(|claim| claim.disk).collect()
    };
    let best = rosters().max_by_key(|(_, roster)| (disks_of(roster).len(), roster.generation));
    let Some((dir, own)) = best else { return Ok(None) };
    // An owner whose disks are all here may be this machine, however many were added to them.
    let is_candidate = |claim: &&OwnerEvidence<'_>| match claim.roster {
        Some(other) if other.has_same_owner(own) => false,
        Some(other) => {
            let present = disks_of(other);
            present.len() == disks_of(own).len() || other.disks().all(|id| present.contains(&id))
        }
        None => claim.has_master && !rosters().any(|(_, roster)| roster.lists(claim.disk)),
    };
    match claims.iter().find(is_candidate) {
        Some(candidate) => Err(AmbiguousOwner(dir, candidate.dir)),
        None => Ok(Some(own)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With its master on the first disk.
    fn roster(disks: &[u128], owner: Option<u128>) -> DiskRoster {
        let mut roster = DiskRoster::new(vec![disks[0].into()]);
        for (index, disk) in disks.iter().enumerate() {
            roster.note_disk(&format!("/disk{index}"), (*disk).into());
        }
        owner.into_iter().for_each(|owner| roster.upgrade(owner.into()));
        roster
    }

    /// A disk without a roster is that of a server with one directory.
    fn choose<'a>(disks: &[(u128, Option<&'a DiskRoster>)]) -> Option<&'a DiskRoster> {
        let claim = |(disk, roster): &(u128, Option<&'a DiskRoster>)| OwnerEvidence {
            dir: Path::new("/"),
            disk: (*disk).into(),
            roster: *roster,
            has_master: true,
        };
        own_roster(&disks.iter().map(claim).collect::<Vec<_>>()).ok().flatten()
    }

    #[test]
    fn a_foreign_roster_loses_whatever_its_generation_and_format() {
        for owners in [(None, None), (Some(1), None), (None, Some(2)), (Some(1), Some(2))] {
            // This server has already taken disks 11 and 12 of the other one.
            let own = roster(&[1, 2, 11, 12], owners.0);
            let mut foreign = roster(&[11, 12, 13], owners.1);
            foreign.generation = 99;
            let disks = [(13, Some(&foreign)), (1, Some(&own)), (11, Some(&own))];
            assert_eq!(choose(&disks), Some(&own), "{owners:?}");
        }
    }

    #[test]
    fn the_newest_roster_of_one_owner_wins_although_only_one_disk_has_it() {
        let old = roster(&[1, 2], None);
        let new = roster(&[1, 2, 3], Some(1));
        assert_eq!(choose(&[(1, Some(&old)), (3, Some(&new)), (2, Some(&old))]), Some(&new));
        assert_eq!(choose(&[(1, None), (3, Some(&new))]), Some(&new), "a copy is damaged");
    }

    #[test]
    fn a_tie_or_a_complete_minority_is_refused() {
        let small = roster(&[1, 2], Some(1));
        let large = roster(&[11, 12, 13, 14], Some(2));
        let small = Some(&small);
        let large = Some(&large);
        assert_eq!(choose(&[(1, small), (11, large)]), None);
        assert_eq!(choose(&[(1, small), (2, small), (11, large), (12, large), (13, large)]), None);
        assert_eq!(choose(&[(1, None), (11, large), (12, large)]), None);
    }
}
