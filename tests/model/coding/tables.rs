//! Interns configurations and commands, and applies them with `ClusterState::apply`.

use std::{cell::RefCell, rc::Rc};

use dulse_master_raft::cluster_state::{ClusterState, Command, NextEpoch, Recoding, VolumeChange};
use dulse_shared::{
    id::{Collection, Ttl, VolumeId},
    wire::{DiskType, Generation, GenerationId, Incarnation, Member, VolumeConfig, VolumeState},
};

use super::world::{ConfigId, GENERATIONS, ShardAt, World};
use crate::{
    intern::{FastMap, Interner},
    tables::{index_of, server_id},
};

#[derive(Clone, PartialEq, Eq, Hash)]
enum Change {
    Recode(u32),
    Epoch(Vec<Member>, NextEpoch),
}

#[derive(Default)]
pub(super) struct Tables {
    configs: RefCell<Interner<Rc<VolumeConfig>>>,
    recodings: RefCell<Interner<Rc<Recoding>>>,
    applied: RefCell<FastMap<(ConfigId, Change), ConfigId>>,
}

impl Tables {
    /// A new volume with replicas on servers 0 and 1.
    pub(super) fn first_config(&self) -> ConfigId {
        let mut state = ClusterState::default();
        state.apply(&Command::CreateVolumes {
            collection: Collection::default(),
            placement: "001".parse().unwrap(),
            ttl: Ttl::NONE,
            disk: DiskType::default(),
            members: vec![(0..2).map(|at| (server_id(at), Incarnation(0))).collect()],
        });
        self.number_config(&state)
    }

    pub(super) fn config(&self, id: ConfigId) -> Rc<VolumeConfig> {
        Rc::clone(self.configs.borrow().value(id))
    }

    pub(super) fn epoch(&self, id: ConfigId) -> u8 {
        u8::try_from(self.configs.borrow().value(id).epoch.0).unwrap()
    }

    pub(super) fn recoding(&self, number: u32) -> Rc<Recoding> {
        Rc::clone(self.recodings.borrow().value(number))
    }

    pub(super) fn number_recoding(&self, recoding: Recoding) -> u32 {
        self.recodings.borrow_mut().number(Rc::new(recoding))
    }

    pub(super) fn recode(&self, config: ConfigId, recoding: u32) -> ConfigId {
        self.apply(config, Change::Recode(recoding))
    }

    pub(super) fn next_epoch(
        &self,
        config: ConfigId,
        members: Vec<Member>,
        to: NextEpoch,
    ) -> ConfigId {
        self.apply(config, Change::Epoch(members, to))
    }

    fn apply(&self, id: ConfigId, change: Change) -> ConfigId {
        *self.applied.borrow_mut().entry((id, change)).or_insert_with_key(|(_, change)| {
            let config = VolumeConfig::clone(&self.config(id));
            let command = match change.clone() {
                Change::Recode(number) => {
                    Command::RecodeVolume(Recoding::clone(&self.recoding(number)))
                }
                Change::Epoch(members, to) => Command::ChangeVolumes {
                    volumes: vec![VolumeChange { id: config.id, epoch: config.epoch, members, to }],
                },
            };
            let mut state = ClusterState::default();
            state.volumes.insert(config.id, config.into());
            state.apply(&command);
            self.number_config(&state)
        })
    }

    fn number_config(&self, state: &ClusterState) -> ConfigId {
        let config = state.volume(VolumeId::new(1).unwrap()).unwrap();
        self.configs.borrow_mut().number(Rc::new(config.clone()))
    }
}

pub(super) fn generation_id(generation: u8) -> GenerationId {
    GenerationId::from(u64::from(generation))
}

pub(super) fn generation_index(id: GenerationId) -> u8 {
    (0..GENERATIONS as u8).find(|generation| generation_id(*generation) == id).unwrap()
}

/// A generation that a configuration lists, committed or not.
pub(super) fn listed(config: &VolumeConfig, generation: u8) -> Option<&Generation> {
    config.coding.as_deref()?.generation(generation_id(generation))
}

pub(super) fn active(config: &VolumeConfig) -> Option<&Generation> {
    config.coding.as_deref()?.active()
}

/// The assigned locations of a generation's shards.
pub(super) fn shards_of(generation: &Generation) -> impl Iterator<Item = ShardAt> + Clone {
    let index = generation_index(generation.id);
    let at =
        move |(holder, number)| ShardAt { server: index_of(holder), generation: index, number };
    generation.holders.iter().copied().zip(0..).map(at)
}

/// The `Member` for a server's current run.
pub(super) fn member(world: &World, server: u8) -> Member {
    let run = Incarnation(world.server(server).run.into());
    Member { server: server_id(server.into()), run }
}

pub(super) fn members_of(config: &VolumeConfig) -> impl Iterator<Item = u8> + Clone {
    config.members.iter().map(|member| index_of(member.server))
}

pub(super) fn is_writable(config: &VolumeConfig) -> bool {
    config.state == VolumeState::Writable
}
