//! The faults of servers, shards and masters, and the number of losses that the volume must
//! survive.

use super::{
    search::{Search, Steps, offer},
    world::{Evidence, Health, SERVERS, Server, Shard, ShardAt, Status, Step, World},
};

impl Search {
    pub(super) fn fault_steps(&self, world: &World, steps: &mut Steps) {
        for server in 0..SERVERS {
            let becomes = |mut next: World, changed: Server| {
                *next.server_mut(server) = changed;
                next
            };
            let old = *world.server(server);
            match old.status {
                Status::Lost => continue,
                Status::Absent => {
                    let next = becomes(*world, Server { status: Status::Up, ..old });
                    offer(steps, Step::Reconnect { server }, Some(next));
                }
                Status::Up => {
                    let next = world.spend(|faults| &mut faults.absences);
                    let absent = Server { status: Status::Absent, ..old };
                    let next = next.map(|next| becomes(next, absent));
                    offer(steps, Step::Disconnect { server }, next);
                    let next = world.spend(|faults| &mut faults.restarts);
                    offer(
                        steps,
                        Step::Restart { server },
                        next.map(|next| becomes(next, restarted(old))),
                    );
                }
            }
            if let Some(next) = world.spend(|faults| &mut faults.losses) {
                let next = becomes(next, Server { status: Status::Lost, ..Server::default() });
                offer(steps, Step::Lose { server }, Some(self.count_loss(next)));
            }
            self.corruption_steps(world, server, steps);
        }
        master_steps(world, steps);
    }

    fn corruption_steps(&self, world: &World, server: u8, steps: &mut Steps) {
        let Some(spent) = world.spend(|faults| &mut faults.corruptions) else { return };
        for (shards, generation) in world.server(server).shards.iter().zip(0..) {
            for (shard, number) in shards.iter().zip(0..) {
                let Some(shard) = shard.filter(|shard| shard.health != Health::Corrupt) else {
                    continue;
                };
                let at = ShardAt { server, generation, number };
                let mut next = spent;
                next.set_shard(at, Some(Shard { health: Health::Corrupt, ..shard }));
                offer(steps, Step::Corrupt(at), Some(self.count_loss(next)));
            }
        }
    }

    fn count_loss(&self, mut world: World) -> World {
        world.losses += 1;
        world.is_beyond_tolerance |= usize::from(world.losses) > self.tolerated_losses(&world);
        let outputs =
            world.servers.iter_mut().filter_map(|server| server.replica.as_mut()?.output.as_mut());
        let delayed = world.delayed.iter_mut().flatten().map(|(_, evidence)| evidence);
        let polled = world.old_poll.iter_mut().map(|(_, _, evidence)| evidence);
        for evidence in outputs.map(|output| &mut output.evidence).chain(delayed).chain(polled) {
            *evidence = Evidence::PredatesLoss;
        }
        world
    }

    /// The number of losses that the volume must survive: as many as its replication allows until
    /// the log has gained replicas, then the lowest parity count of the codes in use.
    fn tolerated_losses(&self, world: &World) -> usize {
        let config = self.tables.config(world.config);
        let opened =
            config.last_writable.as_ref().map_or(config.members.len(), |last| last.members.len());
        let committed = config.coding.iter().flat_map(|coding| coding.committed());
        let parities = committed.map(|generation| generation.code.parity_shards());
        parities.fold(opened.min(config.log_copies()) - 1, usize::min)
    }
}

fn restarted(mut server: Server) -> Server {
    if let Some(replica) = &mut server.replica {
        replica.output = None;
    }
    let (encodings, verifications) = Default::default();
    Server { run: server.run + 1, encodings, verifications, ..server }
}

fn master_steps(world: &World, steps: &mut Steps) {
    let Some(config) = world.old_config else {
        let is_needed = world.faults.depositions + world.faults.restores > 0;
        let next = World { old_config: Some(world.config), ..*world };
        return offer(steps, Step::KeepConfig, is_needed.then_some(next));
    };
    if let Some(next) =
        world.spend(|faults| &mut faults.restores).filter(|_| config != world.config)
    {
        // A restore of the masters drops all requests that they had sent.
        let (old_config, old_poll, delayed) = Default::default();
        let next = World { config, is_restored: true, old_config, old_poll, delayed, ..next };
        offer(steps, Step::RestoreMasters, Some(next));
    }
}
