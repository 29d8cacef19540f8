//! The life of each role: it runs while its disk works, and starts again once it can.
//!
//! A role has tasks of its own, so its failure ends nothing else. One that has ended holds no file open, and
//! its disk can be unmounted.

use std::{sync::Arc, time::Duration};

use dulse_master::{Master, MasterConfig, VolumesBeside};
use dulse_shared::{
    clock::Clock,
    net::{address::ServerAddress, metrics::Metrics, tasks::Tasks},
};
use dulse_volume::{VolumeServer, VolumeServerConfig};
use tokio::{
    task::spawn_blocking,
    time::{sleep, timeout},
};

use super::{
    directory::{self, MASTER_DIR},
    evacuation,
    machine::{Machine, TICK},
    routing::LiveVolume,
    state::{Seat, State},
    survey::name_of,
    watch::watch,
};
use crate::{
    process::Exit,
    roles::{master::start_master, server::plan, volume::start_volume},
};

/// Before a role that failed on a working disk starts again; it doubles with each failure.
const FIRST_RESTART_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_RESTART_PAUSE: Duration = Duration::from_secs(60);
/// For the requests of a role that ends. Those of clients were waited for by the process.
const DRAIN_LIMIT: Duration = Duration::from_secs(2);
/// For closing the files on a failed disk, which may never answer.
const FAILED_CLOSE_LIMIT: Duration = Duration::from_secs(2);
/// For closing all roles of a kind when the process stops.
const STOP_LIMIT: Duration = Duration::from_secs(30);
/// A master on a spare disk has this long to get its vote after its own disk has returned.
const RETURN_DELAY: Duration = Duration::from_secs(3);

/// The tasks that keep the roles running.
pub(super) struct Keepers {
    machine: Arc<Machine>,
    volumes: Tasks,
    masters: Tasks,
}

/// Why a role ends.
enum End {
    Stopping,
    /// It has to leave this disk.
    Displaced,
    Failed(String),
}

/// One run of a role.
struct Run<'a> {
    machine: &'a Machine,
    seat: Seat,
    keeper: &'a Tasks,
    tasks: Tasks,
    metrics: Metrics,
}

impl Keepers {
    /// The roles outlive the tasks of the `process`, whose last requests need them.
    pub(super) fn spawn(machine: &Arc<Machine>, process: &Tasks) -> Self {
        let (volumes, masters) = (process.independent(), process.independent());
        for disk in 0..machine.dirs.len() {
            process.spawn("disk watch", watch(machine.clone(), disk, process.clone()));
            volumes.spawn("volume keeper", keep_volume(machine.clone(), disk, volumes.clone()));
        }
        for master in 0..machine.masters.len() {
            masters.spawn("master keeper", keep_master(machine.clone(), master, masters.clone()));
        }
        for keepers in [volumes.clone(), masters.clone()] {
            let inner = process.clone();
            process.spawn("keepers", async move {
                tokio::select! {
                    () = inner.stopped() => {}
                    () = keepers.stopped() => inner.fail(keepers.failure().unwrap_or_default().to_owned()),
                }
            });
        }
        Self { machine: machine.clone(), volumes, masters }
    }

    /// Lets another master lead, before the process stops.
    pub(super) async fn leave(&self) {
        if let Some(master) = self.machine.live.master() {
            master.leave().await;
        }
    }

    /// The volume servers go first: they tell the masters that they do.
    pub(super) async fn stop(&self) {
        for keepers in [&self.volumes, &self.masters] {
            keepers.stop();
            if !keepers.drain(STOP_LIMIT).await {
                tracing::warn!("a disk was not closed within {STOP_LIMIT:?}");
            }
        }
    }
}

async fn keep_volume(machine: Arc<Machine>, disk: usize, keeper: Tasks) {
    let mut restart_pause = FIRST_RESTART_PAUSE;
    while let Some(seat) = wait_for(&machine, &keeper, |state| state.seat_volume_server(disk)).await
    {
        let run = Run::new(&machine, seat, &keeper);
        let end = run_volume(&run).await;
        let failure = run.conclude("volume server", end);
        machine.state.lock().disks[disk].volume_failure.clone_from(&failure);
        run.rest(failure.is_some(), &mut restart_pause).await;
    }
}

async fn run_volume(run: &Run<'_>) -> End {
    let (machine, disk) = (run.machine, run.seat.disk);
    let config = machine.volumes[disk].clone();
    let server =
        match run.start(start_volume(config, machine.fid_api, &run.metrics, &run.tasks)).await {
            Ok(server) => Arc::new(server),
            Err(end) => return end,
        };
    machine.state.lock().disks[disk].volume_failure = None;
    let serve = async {
        machine.live.set_volume(disk, LiveVolume::of(&server, false));
        server.ready().await;
        machine.live.set_volume(disk, LiveVolume::of(&server, true));
        End::Failed(trouble_of(&server).await)
    };
    let end = tokio::select! {
        end = run.interrupted() => end,
        end = serve => end,
    };
    machine.live.set_volume(disk, None);
    run.close(&end, server.stop()).await;
    end
}

/// Resolves when a volume server has given up its directory, which only a new start opens again.
async fn trouble_of(server: &VolumeServer) -> String {
    loop {
        if let Some(trouble) = server.room().into_iter().find_map(|dir| dir.trouble) {
            return trouble;
        }
        sleep(FIRST_RESTART_PAUSE).await;
    }
}

async fn keep_master(machine: Arc<Machine>, index: usize, keeper: Tasks) {
    let mut restart_pause = FIRST_RESTART_PAUSE;
    // The spare disk on which this master has begun to join.
    let mut joining_on = None;
    while let Some(seat) = wait_for(&machine, &keeper, |state| state.seat_master(index)).await {
        let run = Run::new(&machine, seat, &keeper);
        let end = run_master(&run, index, &mut joining_on).await;
        let failure = run.conclude("master", end);
        {
            let mut state = machine.state.lock();
            let is_refused = failure.is_some() && state.departing == Some(index);
            state.disks[seat.disk].has_refused_master |= is_refused;
            state.disks[seat.disk].master_failure.clone_from(&failure);
        }
        run.rest(failure.is_some(), &mut restart_pause).await;
        machine.state.lock().disks[seat.disk].master_failure = None;
    }
}

async fn run_master(run: &Run<'_>, index: usize, joining_on: &mut Option<Seat>) -> End {
    let (machine, seat) = (run.machine, run.seat);
    let dir = &machine.dirs[seat.disk];
    let is_home = machine.state.lock().home_of(index) == Some(seat);
    let start = async {
        if !is_home && *joining_on != Some(seat) {
            let (dir, now) = (dir.clone(), Clock::System.wall_secs());
            let moved = spawn_blocking(move || directory::set_master_aside(&dir, now)).await;
            let moved = moved.unwrap_or_else(|error| Err(error.into()));
            moved.map_err(|error| Exit::Failed(format!("cannot rename `master`: {error}")))?;
        }
        *joining_on = (!is_home).then_some(seat);
        let (dir, beside) = (dir.join(MASTER_DIR), volumes_beside(machine));
        let config = MasterConfig { dir, beside, ..machine.masters[index].clone() };
        start_master(config, machine.master_options, &run.metrics, &run.tasks).await
    };
    let master = match run.start(start).await {
        Ok(master) => Arc::new(master),
        Err(end) => return end,
    };
    evacuation::inform(machine, &master);
    machine.live.set_master(index, Some(master.clone()));
    let settle = async {
        if !is_home && !settle(run, index, &master).await {
            return End::Displaced;
        }
        *joining_on = None;
        while machine.state.lock().departing != Some(index) {
            sleep(TICK).await;
        }
        End::Displaced
    };
    let end = tokio::select! {
        end = run.interrupted() => end,
        end = settle => end,
        end = step_aside_while_stalled(run, index, &master) => end,
    };
    machine.live.set_master(index, None);
    // While its port still answers.
    drop(timeout(FAILED_CLOSE_LIMIT, master.hand_over()).await);
    run.close(&end, master.stop()).await;
    end
}

/// Keeps requests and the leadership away from a master whose disk has stalled. Never resolves.
async fn step_aside_while_stalled(run: &Run<'_>, index: usize, master: &Master) -> End {
    loop {
        let is_avoided = run.machine.state.lock().is_avoided(run.seat.disk);
        run.machine.live.set_master_avoided(index, is_avoided);
        if is_avoided && master.is_leader() {
            drop(timeout(FAILED_CLOSE_LIMIT, master.hand_over()).await);
        }
        sleep(TICK).await;
    }
}

/// Makes a spare disk the master's own once it has a vote. `false` if it has to return to its former disk.
async fn settle(run: &Run<'_>, index: usize, master: &Master) -> bool {
    let (clock, mut returned) = (Clock::System, None);
    while !master.is_voter() {
        let home = {
            let state = run.machine.state.lock();
            state.home_of(index).filter(|_| state.departing != Some(index))
        };
        returned = home.and(returned.or(Some(clock.boot())));
        if returned.is_some_and(|at| clock.since(at) >= RETURN_DELAY) && !master.is_ready() {
            return false;
        }
        sleep(TICK).await;
    }
    let mut state = run.machine.state.lock();
    state.roster.move_master(index, run.seat.mount.server);
    state.end_departure(index);
    drop(state);
    let (port, dir) = (master.public_address().port(), run.machine.dirs[run.seat.disk].display());
    tracing::info!("the master on port {port} has moved to {dir}");
    true
}

fn volumes_beside(machine: &Machine) -> Option<VolumesBeside> {
    let cluster = machine.state.lock().cluster?;
    let address = |config: &VolumeServerConfig| {
        let host = config.listening.advertise.clone();
        ServerAddress { host, port: config.port, cluster_port: config.cluster_port }
    };
    Some(plan::volumes_beside(machine.volumes.iter().map(address), cluster))
}

/// `None` once the keeper is to stop.
async fn wait_for(
    machine: &Machine,
    keeper: &Tasks,
    find: impl Fn(&mut State) -> Option<Seat>,
) -> Option<Seat> {
    while !keeper.is_stopping() {
        if let Some(seat) = find(&mut machine.state.lock()) {
            return Some(seat);
        }
        keeper.pause(TICK).await;
    }
    None
}

impl<'a> Run<'a> {
    fn new(machine: &'a Machine, seat: Seat, keeper: &'a Tasks) -> Self {
        let metrics = machine.metrics.labelled("disk", &name_of(&machine.dirs[seat.disk]));
        Self { machine, seat, keeper, tasks: keeper.independent(), metrics }
    }

    async fn start<R>(&self, start: impl Future<Output = Result<R, Exit>>) -> Result<R, End> {
        tokio::select! {
            started = start => started.map_err(|exit| match exit {
                Exit::Failed(why) | Exit::Usage(why) => End::Failed(why),
                other => End::Failed(format!("{other:?}")),
            }),
            end = self.unseated() => Err(end),
        }
    }

    /// Resolves when the disk has failed or was exchanged, or the process stops.
    async fn unseated(&self) -> End {
        while self.machine.state.lock().seat(self.seat.disk) == Some(self.seat) {
            if !self.keeper.pause(TICK).await {
                return End::Stopping;
            }
        }
        End::Displaced
    }

    /// Also resolves when the role fails.
    async fn interrupted(&self) -> End {
        tokio::select! {
            end = self.unseated() => end,
            () = self.tasks.stopped() => End::Failed(self.tasks.failure().unwrap_or_default().to_owned()),
        }
    }

    async fn close(&self, end: &End, close: impl Future<Output = ()>) {
        self.tasks.stop();
        self.tasks.drain(DRAIN_LIMIT).await;
        let limit = if matches!(end, End::Stopping) { STOP_LIMIT } else { FAILED_CLOSE_LIMIT };
        if timeout(limit, close).await.is_err() {
            let dir = self.machine.dirs[self.seat.disk].display();
            tracing::warn!("disk {dir} does not respond, so its files stay open");
        }
    }

    /// The failure, if the role ended with one.
    fn conclude(&self, role: &str, end: End) -> Option<String> {
        self.tasks.stop();
        self.metrics.withdraw();
        let End::Failed(why) = end else { return None };
        let dir = self.machine.dirs[self.seat.disk].display();
        tracing::error!("the {role} on {dir} has stopped, and restarts if the disk works: {why}");
        Some(format!("its {role} has stopped: {why}"))
    }

    /// Waits after a failure, but not for a disk that is gone anyway.
    async fn rest(mut self, has_failed: bool, length: &mut Duration) {
        // What is registered there keeps the role's files open.
        self.metrics = Metrics::default();
        *length = match has_failed && timeout(*length, self.unseated()).await.is_err() {
            true => (*length * 2).min(LONGEST_RESTART_PAUSE),
            false => FIRST_RESTART_PAUSE,
        };
    }
}
