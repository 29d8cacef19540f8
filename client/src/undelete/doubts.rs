//! Says why a search may have missed a version.
//!
//! A search is complete for a volume as far back as the periods that it has read join up, whichever servers
//! have them. Below feature level 10 no file states a period, so every server must respond, and none may
//! know of a lapse.

use std::collections::{BTreeMap, BTreeSet};

use dulse_shared::{
    id::{Fid, Ts, VolumeId},
    plural::counted,
    wire::clock_report::CLOCK_TOLERANCE,
};

use super::{
    history::{Findings, History},
    search::Searcher,
};
use crate::{
    admin::clocks::clock_differences,
    time_range::{now, stamp_before, stamp_of, stamp_text},
};

impl Searcher<'_> {
    /// Why the findings may lack versions that ended at `since` or later: of `fids`, or if there are none,
    /// of any fid.
    pub(super) fn doubts_since(
        &self,
        findings: &Findings,
        since: Ts,
        fids: &BTreeSet<Fid>,
    ) -> Vec<String> {
        let mut doubts =
            self.doubts(findings, self.volumes_of(fids).map(|id| (id, Some(since))).collect());
        let kept_since =
            findings.keep_deleted.map(|age| stamp_before(now(), age + CLOCK_TOLERANCE));
        if !self.has_periods && Some(since) < kept_since {
            doubts.push("--since goes back further than the masters' --keep-deleted".to_owned());
        }
        doubts
    }

    /// Why the stamps of the findings may not be the times of their deletes.
    pub(super) async fn doubts_about_times(
        &self,
        findings: &Findings,
        fids: &BTreeSet<Fid>,
    ) -> Vec<String> {
        let mut doubts = clock_differences(self.client, &self.servers).await;
        let latest = stamp_of(now() + CLOCK_TOLERANCE);
        for id in self.volumes_of(fids).filter(|id| self.keeps_files(findings, *id)) {
            let members = findings.members.get(&id).into_iter().flat_map(BTreeMap::values);
            if let Some(newest) =
                members.map(|member| member.newest_stamp).max().filter(|it| *it > latest)
            {
                let time = stamp_text(newest);
                doubts.push(format!("volume {id} was written under a wrong clock, so its times are wrong until {time}"));
            }
        }
        doubts
    }

    /// Why the findings may lack the last version of one of these fids. If no version of a fid is known,
    /// none can be restored in error.
    pub(super) fn doubts_about(&self, findings: &Findings, fids: &BTreeSet<Fid>) -> Vec<String> {
        let mut volumes: BTreeMap<VolumeId, Option<Ts>> = BTreeMap::new();
        for fid in fids.iter().filter(|fid| self.is_in_scope(fid.volume)) {
            let history = findings.histories.get(fid);
            if history.and_then(History::live).is_none() {
                let ended = history.and_then(History::last_ended).map(|last| last.ended);
                let since = volumes.entry(fid.volume).or_default();
                *since = ended.into_iter().chain(*since).min();
            }
        }
        if volumes.is_empty() { Vec::new() } else { self.doubts(findings, volumes) }
    }

    fn volumes_of(&self, fids: &BTreeSet<Fid>) -> impl Iterator<Item = VolumeId> {
        let named = BTreeSet::from_iter(fids.iter().map(|fid| fid.volume));
        let is_wanted =
            move |id: &VolumeId| self.is_in_scope(*id) && (named.is_empty() || named.contains(id));
        self.volumes.keys().copied().filter(is_wanted)
    }

    /// Whether a volume's TTL lets it keep any deleted file.
    fn keeps_files(&self, findings: &Findings, id: VolumeId) -> bool {
        let ttl = self.volumes.get(&id).and_then(|spec| spec.ttl.duration());
        ttl.is_none() || (self.has_periods && ttl > findings.keep_deleted)
    }

    /// `volumes` has the time from which each volume's versions are needed.
    fn doubts(&self, findings: &Findings, volumes: BTreeMap<VolumeId, Option<Ts>>) -> Vec<String> {
        let mut doubts = Vec::new();
        let mut lapses = Vec::new();
        for (id, since) in volumes.into_iter().filter(|(id, _)| self.keeps_files(findings, *id)) {
            let complete_after = if self.has_periods {
                findings.complete_after(id)
            } else {
                let lapse = findings.lapses.get(&id).copied().unwrap_or_default();
                findings.unsearched(id).is_none().then_some(lapse)
            };
            match complete_after {
                Some(after) if after > Ts(0) && since.is_some_and(|since| since <= after) => {
                    lapses.push((after, id))
                }
                Some(_) => {}
                None => {
                    let problem = findings
                        .unsearched(id)
                        .unwrap_or("its replicas have just changed: try again");
                    doubts.push(format!("volume {id} was not searched completely: {problem}"));
                }
            }
        }
        doubts.extend(describe(&lapses));
        if doubts.is_empty() && self.has_periods {
            return doubts;
        }
        let url = |number: &usize| &self.servers[*number].url;
        let silent = findings
            .silent
            .iter()
            .map(|(number, why)| format!("{} was not searched: {why}", url(number)));
        let unread = findings.unread.iter().map(|(number, why)| format!("{}: {why}", url(number)));
        silent.chain(unread).chain(doubts).collect()
    }
}

fn describe(lapses: &[(Ts, VolumeId)]) -> Option<String> {
    let (until, id) = lapses.iter().max()?;
    let others = match lapses.len() - 1 {
        0 => String::new(),
        count => format!(", like {}", counted(count, "other volume")),
    };
    // A --since that is copied from the message must be late enough.
    let until = stamp_text(Ts(until.0.saturating_add(1_000_000_000)));
    Some(format!(
        "volume {id} has not kept all files that were deleted until {until}{others}, because of --keep-deleted, \
         an erase, an upgrade, a restore, a lost server or a lack of space: pass a --since from that time on"
    ))
}
