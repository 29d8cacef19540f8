//! Which replicas of a volume can list all of its needles.

use dulse_shared::{
    id::ServerId,
    wire::{VolumeConfig, VolumeState},
};

/// A replica on a running server, as its sidecar describes it.
pub(crate) struct Replica {
    pub(crate) address: String,
    pub(crate) server: ServerId,
    pub(crate) config: VolumeConfig,
}

impl Replica {
    fn is_being_filled(&self) -> bool {
        self.config.state == VolumeState::Repairing { target: self.server }
    }
}

/// Returns the addresses of the replicas that are members of the volume's newest configuration. If
/// no member is running, returns the other replicas, except the target of an unfinished repair,
/// which silently lacks needles.
pub(crate) fn complete_replicas(replicas: &[Replica]) -> Vec<String> {
    let newest = replicas.iter().map(|replica| &replica.config).max_by_key(|config| config.epoch);
    let is_member = |replica: &Replica| newest.is_some_and(|c| c.has_member(replica.server));
    let has_members = replicas.iter().any(is_member);
    let is_complete = |replica: &&Replica| {
        if has_members { is_member(replica) } else { !replica.is_being_filled() }
    };
    replicas.iter().filter(is_complete).map(|replica| replica.address.clone()).collect()
}

#[cfg(test)]
mod tests {
    use dulse_shared::{
        id::{Collection, Ttl},
        wire::{DiskType, Incarnation, Member},
    };

    use super::*;

    fn id(number: u8) -> ServerId {
        format!("{number:032x}").parse().unwrap()
    }

    fn replica(server: u8, epoch: u64, members: &[u8], state: VolumeState) -> Replica {
        let member = |number: &u8| Member { server: id(*number), run: Incarnation::default() };
        let config = VolumeConfig {
            id: "1".parse().unwrap(),
            collection: Collection::default(),
            placement: "001".parse().unwrap(),
            ttl: Ttl::default(),
            disk: DiskType::default(),
            closed: false,
            epoch: serde_json::from_value(epoch.into()).unwrap(),
            members: members.iter().map(member).collect(),
            state,
            last_writable: None,
            coding: None,
        };
        Replica { address: server.to_string(), server: id(server), config }
    }

    #[test]
    fn a_replica_that_is_being_filled_is_never_listed() {
        let repairing = VolumeState::Repairing { target: id(1) };
        let both = [replica(1, 2, &[2], repairing), replica(2, 2, &[2], repairing)];
        assert_eq!(complete_replicas(&both), ["2"]);
        assert!(complete_replicas(&both[..1]).is_empty());
    }

    #[test]
    fn a_stale_replica_is_listed_only_without_a_newer_one() {
        let writable = VolumeState::Writable;
        let all = [
            replica(1, 1, &[1, 2], writable),
            replica(2, 3, &[2, 3], writable),
            replica(3, 3, &[2, 3], writable),
        ];
        assert_eq!(complete_replicas(&all), ["2", "3"]);
        assert_eq!(complete_replicas(&all[..1]), ["1"]);
    }

    #[test]
    fn a_replica_that_was_copied_to_another_server_is_listed() {
        assert_eq!(complete_replicas(&[replica(9, 1, &[1], VolumeState::Writable)]), ["9"]);
    }
}
