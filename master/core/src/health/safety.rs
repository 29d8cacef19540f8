//! Summarizes whether the data is safe, in the sentences of the cluster page and `dulse status`.
//!
//! Losing data and losing service are answered separately: replicas prevent the first, but service
//! also needs a quorum of masters and a place for uploads. Anything that was not observed is
//! reported as unknown.

use dulse_master_raft::finding::Verdict;
use dulse_shared::{
    duration::in_words,
    plural::counted,
    wire::{
        FindingCode, MasterRole,
        status::{AttentionLevel, DestinationStatus, HealthState, Safety, StatusLine},
    },
};

use super::{
    Assessment, Health, Tolerance,
    backups::{BackupAge, LastBackup, UnreliableBackups},
};
use crate::topology::host_of;

const NEXT_STEP: &str =
    "Back up the only copy: run `dulse backup create DIR --name nightly` onto another disk.";

impl Assessment {
    pub(crate) fn safety(&self) -> Safety {
        let last_backup = self.protection.map_or(LastBackup::Unknown, |it| it.last_backup);
        let unsound = self.protection.map(|it| it.unsound_backups).unwrap_or_default();
        let protecting = match last_backup {
            LastBackup::Complete(round) => Some(round),
            _ => None,
        };
        let rounds = protecting.into_iter().chain(unsound.on_shared_file_system);
        let backup_age_secs = rounds.map(|round| round.age_secs).min();
        let is_backed_up = protecting.is_some_and(|round| !round.is_late);
        let is_unprotected = self.has_single_copies() && !is_backed_up;
        let state = self.health.state();
        let (level, headline) = match state {
            // "Unavailable" would suggest that stored data cannot be read.
            _ if is_only_full(&self.health) => (AttentionLevel::Warning, "readable, but full"),
            HealthState::Healthy if is_unprotected => match last_backup {
                LastBackup::None => (AttentionLevel::Warning, "one copy, no backup"),
                LastBackup::Complete(_) => (AttentionLevel::Warning, "one copy, old backup"),
                _ => (AttentionLevel::Warning, "one copy, backup unknown"),
            },
            _ => (state.level(), state.words()),
        };
        let is_starting = state == HealthState::Starting;
        let (data, service) = if is_starting {
            let unknown = StatusLine::new(AttentionLevel::Info, "Not known yet.");
            (unknown.clone(), unknown)
        } else {
            (data(self), present_outage(&self.health).unwrap_or_else(|| next_outage(self)))
        };
        // A backup would fail while data is unavailable, and the findings say what to do about that.
        let can_back_up = !is_starting && self.unavailable_volumes == 0;
        Safety {
            headline: StatusLine::new(level, headline),
            next_step: (is_unprotected && can_back_up).then(|| NEXT_STEP.to_owned()),
            data,
            service,
            backup: backup(last_backup, unsound, &self.mirrors),
            backup_age_secs,
        }
    }

    fn has_single_copies(&self) -> bool {
        self.protection.is_some_and(|protection| protection.has_single_copies)
    }
}

fn is_only_full(health: &Health) -> bool {
    let full = health.count(FindingCode::Full);
    full > 0 && full + health.count(FindingCode::LowSpace) == health.findings.len()
}

/// Whether the findings show that this master's state may lack volumes, or belong to the wrong
/// cluster.
fn lacks_state(health: &Health) -> bool {
    use FindingCode::{Contradiction, MasterRemoved, MasterStray, MastersLost, NoLeader};
    let codes = [Contradiction, MasterRemoved, MasterStray, MastersLost, NoLeader];
    codes.into_iter().any(|code| health.count(code) > 0)
}

fn data(assessment: &Assessment) -> StatusLine {
    let Tolerance { servers, disks, machines, of, .. } = assessment.tolerance;
    let warning = |text| StatusLine::new(AttentionLevel::Warning, text);
    let (Some(servers), Some(disks), Some(machines)) = (servers, disks, machines) else {
        return if lacks_state(&assessment.health) {
            warning("It is unknown how many failures the data would survive.")
        } else {
            StatusLine::new(AttentionLevel::Info, "Nothing is stored yet.")
        };
    };
    if assessment.unavailable_volumes > 0 {
        StatusLine::new(AttentionLevel::Critical, "Some data has no usable replica.")
    } else if servers > 0 {
        let mut statement = survivable(servers, disks, machines);
        if let Some(rack_loss) = assessment.rack_loss.as_ref().filter(|_| machines > 0) {
            statement.text += &format!(" {}", rack_loss.sentence());
        }
        if disks == 0 && machines > 0 {
            statement.text += " Losing the disk that machines share would lose data.";
        }
        if of.masters == 1 {
            statement.text += " Losing the only master needs a recovery.";
        }
        statement
    } else if assessment.health.count(FindingCode::VolumeCorrupt) > 0 {
        warning("Some data is corrupt, and may have no intact replica.")
    } else if assessment.under_replicated_volumes == 0 && assessment.has_single_copies() {
        warning("Some data has a single replica, so one failed disk can lose it.")
    } else {
        warning("One more failure can lose data.")
    }
}

/// States the largest failure domain whose loss all data survives, and the next larger one if its
/// loss is not survived.
fn survivable(servers: usize, disks: usize, machines: usize) -> StatusLine {
    let any = |count: usize, noun: &str| match count {
        1 => format!("any one {noun}"),
        _ => format!("any {}", counted(count, noun)),
    };
    let (loss, level) = match (machines, disks) {
        (0, 0) => {
            (format!("{}, but not a shared disk", any(servers, "server")), AttentionLevel::Warning)
        }
        (0, _) => {
            (format!("{}, but not a whole machine", any(disks, "disk")), AttentionLevel::Info)
        }
        _ if disks > machines => (
            format!("{} or {}", any(machines, "machine"), any(disks, "disk")),
            AttentionLevel::Info,
        ),
        _ => (any(machines, "machine"), AttentionLevel::Info),
    };
    StatusLine::new(level, format!("All data survives losing {loss}."))
}

fn present_outage(health: &Health) -> Option<StatusLine> {
    let (level, text) = if is_only_full(health) {
        (AttentionLevel::Warning, "Reads and deletes work, but uploads lack space.")
    } else if health.count(FindingCode::NoLeader) > 0 {
        (
            AttentionLevel::Critical,
            "The masters have no leader, which stops uploads and can stop reads.",
        )
    } else if health.verdict == Verdict::Unavailable {
        (AttentionLevel::Critical, &*health.summary)
    } else if health.count(FindingCode::DiskStalled) > 0 {
        (AttentionLevel::Warning, "A disk is slow or hangs, so requests that need it wait.")
    } else {
        return None;
    };
    Some(StatusLine::new(level, text))
}

/// States the worst effect that one more failure would have on requests.
fn next_outage(assessment: &Assessment) -> StatusLine {
    let Assessment { tolerance, protection, .. } = assessment;
    let without_quorum = |level, loss: &str| {
        StatusLine::new(level, format!("Losing {loss} stops uploads, and can stop reads."))
    };
    // The operator chose a single machine or master, so that needs no warning.
    let level =
        if tolerance.of.machines > 1 { AttentionLevel::Warning } else { AttentionLevel::Info };
    if tolerance.of.masters == 1 {
        return without_quorum(AttentionLevel::Info, "the only master");
    } else if tolerance.masters == 0 {
        return without_quorum(AttentionLevel::Warning, "one more master");
    } else if let Some(machine) = machine_with_quorum(assessment) {
        return without_quorum(level, &format!("the machine {machine}"));
    }
    let (level, text) = match protection.map(|it| it.uploads_outlast_any_machine) {
        _ if tolerance.machines == Some(0) => (level, "Losing one machine can stop reads."),
        Some(true) => (AttentionLevel::Info, "Reads and uploads continue without any one machine."),
        Some(false) => (level, "Losing one machine can stop uploads, but not reads."),
        None => (AttentionLevel::Warning, "It is unknown whether uploads would outlast a failure."),
    };
    StatusLine::new(level, text)
}

/// Finds a machine whose loss would cost the masters their quorum.
fn machine_with_quorum(assessment: &Assessment) -> Option<&str> {
    let Assessment { masters, unreachable_masters, tolerance, .. } = assessment;
    let voters = masters.iter().filter(|master| {
        master.role != MasterRole::Learner && !unreachable_masters.contains(&master.address)
    });
    let hosts: Vec<&str> = voters.map(|master| host_of(&master.address)).collect();
    let voters_on = |host: &str| hosts.iter().filter(|other| **other == host).count();
    hosts.iter().copied().find(|host| voters_on(host) > tolerance.masters)
}

/// States the age of the newest backup, followed by warnings about damaged, failing or late ones.
fn backup(
    last: LastBackup,
    unsound: UnreliableBackups,
    destinations: &[DestinationStatus],
) -> StatusLine {
    let mut statement = newest_backup(last, unsound.on_shared_file_system);
    let damage =
        unsound.is_unnamed_damaged.then(|| "A backup without a name is damaged.".to_owned());
    for warning in damage.into_iter().chain(troubled_destinations(destinations)) {
        statement =
            StatusLine::new(AttentionLevel::Warning, format!("{} {warning}", statement.text));
    }
    statement
}

/// A sentence that names the first failing or late mirror or backup, and counts the others. The
/// notices name them all.
fn troubled_destinations(destinations: &[DestinationStatus]) -> Option<String> {
    let mut troubled =
        destinations.iter().filter(|it| matches!(&*it.status.state, "failing" | "late"));
    let DestinationStatus { status, kind, .. } = troubled.next()?;
    let others = match troubled.count() {
        0 => String::new(),
        count => format!("; see the notices for {count} more"),
    };
    Some(format!("The {} {} is {}{others}.", kind.noun(), status.name, status.state))
}

fn newest_backup(protecting: LastBackup, on_shared_file_system: Option<BackupAge>) -> StatusLine {
    let statement = protecting_backup(protecting);
    let Some(shared) = on_shared_file_system else { return statement };
    let text = format!("{}, but it shares a file system with the data.", age_of(shared));
    match protecting {
        LastBackup::Complete(round) if round.age_secs <= shared.age_secs => statement,
        LastBackup::Complete(round) => {
            let text =
                format!("{text} The last one elsewhere is {} old.", in_words(round.age_secs));
            StatusLine::new(statement.level, text)
        }
        _ => StatusLine::new(AttentionLevel::Warning, text),
    }
}

fn age_of(round: BackupAge) -> String {
    let kind = if round.is_mirror { "mirror round" } else { "backup" };
    format!("The last {kind} is {} old", in_words(round.age_secs))
}

fn protecting_backup(last: LastBackup) -> StatusLine {
    match last {
        LastBackup::Complete(round) => {
            let level = if round.is_late { AttentionLevel::Warning } else { AttentionLevel::Info };
            StatusLine::new(level, format!("{}.", age_of(round)))
        }
        LastBackup::None => StatusLine::new(AttentionLevel::Info, "None is recorded."),
        LastBackup::Unknown => StatusLine::new(AttentionLevel::Warning, "Its age is unknown."),
    }
}

#[cfg(test)]
mod tests {
    use dulse_shared::wire::{mirror::MirrorStatus, status::DestinationKind};

    use super::*;

    fn round(age_secs: u64) -> BackupAge {
        BackupAge { age_secs, is_mirror: false, is_late: age_secs > 30, is_unnamed: false }
    }

    #[test]
    fn a_backup_beside_the_data_warns_unless_a_recent_one_is_elsewhere() {
        let shared = "The last backup is 9 s old, but it shares a file system with the data.";
        let elsewhere = |secs| format!("{shared} The last one elsewhere is {secs} s old.");
        for (last, level, text) in [
            (LastBackup::None, AttentionLevel::Warning, shared.to_owned()),
            (LastBackup::Complete(round(40)), AttentionLevel::Warning, elsewhere(40)),
            (LastBackup::Complete(round(20)), AttentionLevel::Info, elsewhere(20)),
            (
                LastBackup::Complete(round(5)),
                AttentionLevel::Info,
                "The last backup is 5 s old.".to_owned(),
            ),
        ] {
            assert_eq!(newest_backup(last, Some(round(9))), StatusLine::new(level, text));
        }
    }

    #[test]
    fn a_new_backup_hides_no_trouble_of_another() {
        let destinations = ["current", "failing", "copying", "late"].map(|state| {
            let status = MirrorStatus {
                name: "offsite".to_owned(),
                state: state.to_owned(),
                age_secs: 0,
                max_age_secs: 0,
                error: None,
            };
            DestinationStatus { status, kind: DestinationKind::Backup, shares_file_system: false }
        });
        let unsound =
            UnreliableBackups { is_unnamed_damaged: true, ..UnreliableBackups::default() };
        let text = "The last backup is 5 s old. A backup without a name is damaged. The backup \
                    offsite is failing; see the notices for 1 more.";
        let statement = backup(LastBackup::Complete(round(5)), unsound, &destinations);
        assert_eq!(statement, StatusLine::new(AttentionLevel::Warning, text));
    }

    #[test]
    fn tolerance_names_the_largest_unit_that_may_fail() {
        for (servers, disks, machines, loss) in [
            (1, 0, 0, "any one server, but not a shared disk"),
            (2, 2, 0, "any 2 disks, but not a whole machine"),
            (2, 2, 1, "any one machine or any 2 disks"),
            (2, 2, 2, "any 2 machines"),
        ] {
            let expected = format!("All data survives losing {loss}.");
            assert_eq!(survivable(servers, disks, machines).text, expected);
        }
    }
}
