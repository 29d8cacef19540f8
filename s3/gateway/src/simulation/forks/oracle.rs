//! The oracle that tracks what clients were promised, which no rollback undoes, and checks each
//! deletion of a needle against it.
//!
//! Every needle has a unique body, which therefore identifies its version.

use std::collections::{HashMap, HashSet};

use dulse_catalog::Commit;
use dulse_s3_store::metadata::{
    codec,
    gc::garbage::Garbage,
    keys::{ObjectPath, Table},
};
use dulse_shared::{id::Fid, wire::OUTDATED_KEY};

use super::stores::Site;
use crate::simulation::model::{KEYS, Operation, Request};

/// On whose behalf a task runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Actor {
    /// A client's request, by its site and its index.
    Client(Site, usize),
    Lifecycle(Site),
    Housekeeping,
}

/// An acknowledged change that keeps the lifecycle rule from deleting something.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Protection {
    NoRule,
    /// The tag was removed from the key with this index.
    NoTag(usize),
    LegalHold(usize),
}

/// Why a needle was released for deletion.
#[derive(Clone, Debug)]
enum Cause {
    Legitimate,
    /// The needle was overwritten by the version with this body.
    Overwritten(String),
    /// The needle was released by a cloned site that has its own volume servers.
    Clone,
    Expired {
        despite: String,
    },
}

struct Call {
    request: Request,
    began: u64,
}

#[derive(Default)]
pub(super) struct Oracle {
    pub(super) has_forked: bool,
    /// The bodies that a rollback of volume servers has destroyed, if it went back past an anchor.
    pub(super) lost: HashSet<String>,
    calls: Vec<Call>,
    commits: u64,
    bodies: HashMap<Fid, String>,
    protections: HashSet<Protection>,
    /// For each protection, the number of the last commit that ended it.
    ended: HashMap<Protection, u64>,
    /// The body of the single part of each upload whose completion was acknowledged, by upload id.
    completed: HashMap<String, String>,
    /// Why each needle was released, by catalog and needle body.
    causes: HashMap<(usize, String), Cause>,
}

impl Oracle {
    pub(super) fn calls(&self) -> usize {
        self.calls.len()
    }

    pub(super) fn begin_call(&mut self, request: Request) -> usize {
        self.calls.push(Call { request, began: self.commits });
        self.calls.len() - 1
    }

    /// Records that the request with this index was acknowledged. Returns whether it protects
    /// something from expiration.
    pub(super) fn acknowledge(&mut self, index: usize) -> bool {
        let Call { request: Request { key, operation }, began } = &self.calls[index];
        let protection = match operation {
            Operation::SetRule(None) => Protection::NoRule,
            Operation::Tag(_, None) => Protection::NoTag(*key),
            Operation::LegalHold(_, true) => Protection::LegalHold(*key),
            _ => return false,
        };
        if self.ended.get(&protection).is_none_or(|ended| ended <= began) {
            self.protections.insert(protection);
        }
        true
    }

    pub(super) fn acknowledge_completion(&mut self, upload: String, part: String) {
        self.completed.insert(upload, part);
    }

    pub(super) fn note_needle(&mut self, fid: Fid, body: &str) {
        self.bodies.insert(fid, body.to_owned());
    }

    /// Notes an outdated marker or a refused link, which is a violation unless the run has forked.
    pub(super) fn note_alarm(&self) {
        assert!(self.has_forked, "violation: a healthy cluster is paused");
    }

    pub(super) fn note_commit(&mut self, actor: Actor, catalog: usize, commit: &Commit) {
        self.commits += 1;
        if commit.rows.iter().any(|(key, value)| key == OUTDATED_KEY && value.is_some()) {
            self.note_alarm();
        }
        let object = commit.rows.iter().find(|(key, _)| Table::Objects.contains(key));
        let key = object
            .and_then(|(row, _)| KEYS.iter().position(|key| *key == ObjectPath::of_row(row).key));
        if let Actor::Client(_, index) = actor
            && (key.is_some() || commit.rows.iter().any(|(key, _)| Table::Buckets.contains(key)))
        {
            self.end_protections(index);
        }
        for (row, value) in commit.rows.iter().filter(|(key, _)| Table::Garbage.contains(key)) {
            if let Some(value) = value {
                self.note_release(actor, catalog, key, &codec::decode(row, value).unwrap());
            }
        }
    }

    fn end_protections(&mut self, index: usize) {
        let Request { key, operation } = &self.calls[index].request;
        let ended = match operation {
            Operation::SetRule(None) | Operation::Tag(_, None) | Operation::LegalHold(_, true) => {
                vec![]
            }
            Operation::SetRule(Some(_)) => vec![Protection::NoRule],
            Operation::Tag(..) => vec![Protection::NoTag(*key)],
            Operation::LegalHold(..) => vec![Protection::LegalHold(*key)],
            _ => vec![Protection::NoTag(*key), Protection::LegalHold(*key)],
        };
        for protection in ended {
            self.protections.remove(&protection);
            self.ended.insert(protection, self.commits);
        }
    }

    /// Records why a commit released `garbage`. `key` is the index of the object whose row the
    /// commit changes, if any.
    fn note_release(
        &mut self,
        actor: Actor,
        catalog: usize,
        key: Option<usize>,
        garbage: &Garbage,
    ) {
        let mut bodies: Vec<String> =
            garbage.needles.iter().filter_map(|fid| self.bodies.get(fid).cloned()).collect();
        let cause = match (actor, key) {
            (Actor::Client(site, _) | Actor::Lifecycle(site), _) if site.disks != 0 => Cause::Clone,
            (Actor::Client(_, index), Some(_)) => match &self.calls[index].request.operation {
                Operation::Put { body, .. } => Cause::Overwritten(body.clone()),
                _ => Cause::Legitimate,
            },
            (Actor::Lifecycle(_), Some(key)) => {
                let all = [Protection::NoRule, Protection::NoTag(key), Protection::LegalHold(key)];
                let standing = all.iter().find(|protection| self.protections.contains(protection));
                standing
                    .map_or(Cause::Legitimate, |it| Cause::Expired { despite: format!("{it:?}") })
            }
            (Actor::Lifecycle(_), None) => {
                bodies
                    .extend(garbage.upload.as_ref().and_then(|id| self.completed.get(id)).cloned());
                Cause::Expired { despite: "its completion".to_owned() }
            }
            // A rebuild replaces an object with a newer one.
            (Actor::Housekeeping, Some(_)) => Cause::Legitimate,
            (Actor::Client(..) | Actor::Housekeeping, None) => return,
        };
        self.causes.extend(bodies.into_iter().map(|body| ((catalog, body), cause.clone())));
    }

    /// Panics if deleting this needle breaks a promise. Deletions on a clone's own disks are
    /// ignored, because those hold only copies.
    pub(super) fn check_deletion(&self, site: Site, fid: Fid) {
        let body = &self.bodies[&fid];
        match self.causes.get(&(site.catalog(), body.clone())).filter(|_| site.disks == 0) {
            Some(Cause::Clone) => panic!("violation: {body} was deleted on the word of a clone"),
            Some(Cause::Overwritten(by)) if self.lost.contains(by) => {
                panic!(
                    "violation: {body} was deleted, the only surviving version after {by} was lost"
                )
            }
            Some(Cause::Expired { despite }) => {
                panic!("violation: {body} expired despite {despite}")
            }
            Some(Cause::Legitimate | Cause::Overwritten(_)) | None => {}
        }
    }
}
