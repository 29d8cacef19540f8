//! Runs each role while its disk works, and restarts it after a failure.
//!
//! Each role has its own tasks, so its failure stops nothing else. A stopped role holds no file
//! open, so its disk can be unmounted.

use std::{
    future::pending,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use dulse_master::{Master, MasterConfig, VolumesBeside};
use dulse_shared::{
    backoff::doubled,
    clock::Clock,
    net::{address::ServerAddress, metrics::Metrics, tasks::Tasks},
    process::{Exit, failed},
};
use dulse_volume::{VolumeServer, VolumeServerConfig};
use tokio::{
    task::spawn_blocking,
    time::{sleep, timeout},
};

use super::{
    discovery::name_of,
    evacuation,
    machine::{Machine, TICK},
    monitor::monitor,
    state::{MachineState, MountedDisk},
};
use crate::{
    roles::{
        master::bind_master,
        server::{
            master_dirs::{MASTER_DIR, MasterDir, set_master_aside},
            plan,
        },
        volume::start_volume,
    },
    routing::disks::LiveVolume,
};

/// The first pause before restarting a role that failed on a working disk. The pause doubles with
/// each failure.
const FIRST_RESTART_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_RESTART_PAUSE: Duration = Duration::from_secs(60);
/// How long a stopping role's requests have to finish. It is short because the process has already
/// drained its clients' requests.
const DRAIN_LIMIT: Duration = Duration::from_secs(2);
/// How long to wait for the files on a failed disk to close, since that disk may never respond.
const FAILED_CLOSE_LIMIT: Duration = Duration::from_secs(2);
/// How long to wait for all volume servers, and then for all masters, to close when the process
/// stops.
const STOP_LIMIT: Duration = Duration::from_secs(30);
/// How long a master on a spare disk has to become a voter once its original disk is back, before
/// it returns to that disk.
const RETURN_DELAY: Duration = Duration::from_secs(3);

/// The tasks that keep the roles running.
pub(super) struct Supervisor {
    machine: Arc<Machine>,
    volumes: Tasks,
    masters: Tasks,
}

/// Why a master or volume server on a disk stops.
enum StopReason {
    Stopping,
    /// The role has to leave its disk, which has failed, was exchanged or is drained.
    Displaced,
    Failed(String),
}

/// One run of a master or volume server on one disk, from its start to its stop.
struct RoleRun<'a> {
    machine: &'a Machine,
    /// The data directory or `--master-dir` in which the role runs.
    dir: &'a Path,
    /// The data disk on which the role runs. `None` for a master in `--master-dir`.
    mounted: Option<MountedDisk>,
    supervisor: &'a Tasks,
    tasks: Tasks,
    metrics: Metrics,
}

impl Supervisor {
    /// Starts a monitor for each disk, and a supervising task for each role. The roles outlive the
    /// tasks of `process`, whose last requests need them.
    pub(super) fn spawn(machine: &Arc<Machine>, process: &Tasks) -> Self {
        let volumes = process.independent();
        let masters = process.independent();
        for disk in 0..machine.dirs.len() {
            process.spawn("disk monitor", monitor(machine.clone(), disk, process.clone()));
            volumes.spawn(
                "volume supervisor",
                supervise_volume(machine.clone(), disk, volumes.clone()),
            );
        }
        for master in 0..machine.masters.len() {
            let name = "master supervisor";
            match machine.master_dirs.as_ref().map(|dirs| dirs.masters[master].clone()) {
                Some(dir) => masters.spawn(
                    name,
                    supervise_separate_master(machine.clone(), master, dir, masters.clone()),
                ),
                None => {
                    masters.spawn(name, supervise_master(machine.clone(), master, masters.clone()))
                }
            }
        }
        for supervisor in [volumes.clone(), masters.clone()] {
            let inner = process.clone();
            process.spawn("supervisors", async move {
                tokio::select! {
                    () = inner.stopped() => {}
                    () = supervisor.stopped() => inner.fail(supervisor.failure().unwrap_or_default().to_owned()),
                }
            });
        }
        Self { machine: machine.clone(), volumes, masters }
    }

    /// Transfers leadership to another master, before the process stops.
    pub(super) async fn hand_over_leadership(&self) {
        if let Some(master) = self.machine.live.master() {
            master.leave().await;
        }
    }

    /// Stops all roles. The volume servers stop first, because they report their stop to the
    /// masters.
    pub(super) async fn stop(&self) {
        for supervisor in [&self.volumes, &self.masters] {
            supervisor.stop();
            if !supervisor.drain(STOP_LIMIT).await {
                tracing::warn!("a disk was not closed within {STOP_LIMIT:?}");
            }
        }
    }
}

async fn supervise_volume(machine: Arc<Machine>, disk: usize, supervisor: Tasks) {
    let mut restart_pause = FIRST_RESTART_PAUSE;
    while let Some(mounted) =
        wait_for(&machine, &supervisor, |state| state.reserve_for_volume_server(disk)).await
    {
        let run = RoleRun::on_disk(&machine, mounted, &supervisor);
        let reason = run_volume(&run, disk).await;
        let failure = run.finish("volume server", reason);
        machine.state.lock().disks[disk].volume_failure.clone_from(&failure);
        run.back_off(failure.is_some(), &mut restart_pause).await;
    }
}

async fn run_volume(run: &RoleRun<'_>, disk: usize) -> StopReason {
    let machine = run.machine;
    let config = machine.volumes[disk].clone();
    let server = match run.start(start_volume(config, &run.metrics, &run.tasks)).await {
        Ok(server) => Arc::new(server),
        Err(reason) => return reason,
    };
    machine.state.lock().disks[disk].volume_failure = None;
    let serve = async {
        machine.live.set_volume(disk, LiveVolume::of(&server, false));
        server.ready().await;
        machine.live.set_volume(disk, LiveVolume::of(&server, true));
        StopReason::Failed(directory_failure(&server).await)
    };
    let reason = tokio::select! {
        reason = run.interrupted() => reason,
        reason = serve => reason,
    };
    machine.live.set_volume(disk, None);
    run.close(&reason, server.stop()).await;
    reason
}

/// Waits until the volume server has closed its directory after a failure, and returns the cause.
/// Only a restart reopens the directory.
async fn directory_failure(server: &VolumeServer) -> String {
    loop {
        if let Some(trouble) = server.room().into_iter().find_map(|dir| dir.trouble) {
            return trouble;
        }
        sleep(FIRST_RESTART_PAUSE).await;
    }
}

async fn supervise_master(machine: Arc<Machine>, index: usize, supervisor: Tasks) {
    let mut restart_pause = FIRST_RESTART_PAUSE;
    // The spare disk on which this master has begun to join.
    let mut joining_on = None;
    let reserve = |state: &mut MachineState| {
        let mounted = state.reserve_for_master(index);
        if mounted.is_none() && state.is_examined() {
            machine.live.give_up_opening(index);
        }
        mounted
    };
    while let Some(mounted) = wait_for(&machine, &supervisor, reserve).await {
        let run = RoleRun::on_disk(&machine, mounted, &supervisor);
        let reason = run_master(&run, index, mounted, &mut joining_on).await;
        let failure = run.finish("master", reason);
        machine.live.give_up_opening(index);
        {
            let mut state = machine.state.lock();
            let is_refused = failure.is_some() && state.departing == Some(index);
            state.disks[mounted.disk].has_refused_master |= is_refused;
            state.disks[mounted.disk].master_failure.clone_from(&failure);
        }
        run.back_off(failure.is_some(), &mut restart_pause).await;
        machine.state.lock().disks[mounted.disk].master_failure = None;
    }
}

/// Keeps a master running in its `--master-dir` while the disk of that is mounted. It never moves to
/// a data disk.
async fn supervise_separate_master(
    machine: Arc<Machine>,
    index: usize,
    place: MasterDir,
    supervisor: Tasks,
) {
    let mut restart_pause = FIRST_RESTART_PAUSE;
    let note_failure = |why| machine.state.lock().master_dir_failures.insert(index, why);
    let mut was_unmounted = false;
    while !supervisor.is_stopping() {
        let checked = place.clone();
        let mounted = tokio::select! {
            mounted = spawn_blocking(move || checked.check_mounted()) => mounted,
            () = supervisor.stopped() => return,
        };
        if let Err(why) = mounted.unwrap_or_else(|error| Err(error.to_string())) {
            if note_failure(why.clone()).as_ref() != Some(&why) {
                tracing::error!("waiting for the disk of {}: {why}", place.dir.display());
            }
            machine.live.give_up_opening(index);
            was_unmounted = true;
            supervisor.pause(FIRST_RESTART_PAUSE).await;
            continue;
        }
        if std::mem::take(&mut was_unmounted) {
            machine.state.lock().master_dir_failures.remove(&index);
        }
        let run = RoleRun::new(&machine, &place.dir, None, &supervisor);
        let reason = match run.start(open_master(&run, index, place.dir.clone())).await {
            Ok(master) => {
                machine.state.lock().master_dir_failures.remove(&index);
                serve_master(&run, index, &master, pending()).await
            }
            Err(reason) => reason,
        };
        let failure = run.finish("master", reason);
        machine.live.give_up_opening(index);
        let has_failed = failure.is_some();
        if let Some(why) = failure {
            note_failure(why);
        }
        run.back_off(has_failed, &mut restart_pause).await;
    }
}

async fn run_master(
    run: &RoleRun<'_>,
    index: usize,
    mounted: MountedDisk,
    joining_on: &mut Option<MountedDisk>,
) -> StopReason {
    let machine = run.machine;
    let is_home = machine.state.lock().home_of(index) == Some(mounted);
    let start = async {
        if !is_home && *joining_on != Some(mounted) {
            let dir = run.dir.to_owned();
            let moved = spawn_blocking(move || set_master_aside(&dir)).await;
            let moved = moved.unwrap_or_else(|error| Err(error.into()));
            moved.map_err(|error| Exit::Failed(format!("cannot rename `master`: {error}")))?;
        }
        *joining_on = (!is_home).then_some(mounted);
        open_master(run, index, run.dir.join(MASTER_DIR)).await
    };
    let master = match run.start(start).await {
        Ok(master) => master,
        Err(reason) => return reason,
    };
    let stay = async {
        if !is_home && !adopt_spare_disk(run, index, mounted, &master).await {
            return StopReason::Displaced;
        }
        *joining_on = None;
        while machine.state.lock().departing != Some(index) {
            sleep(TICK).await;
        }
        StopReason::Displaced
    };
    serve_master(run, index, &master, stay).await
}

async fn open_master(run: &RoleRun<'_>, index: usize, dir: PathBuf) -> Result<Arc<Master>, Exit> {
    let machine = run.machine;
    let beside = volumes_beside(machine);
    let config = MasterConfig { dir, beside, ..machine.masters[index].clone() };
    // The status shows a failed start as the disk's trouble, but would not show a wait.
    let bound = bind_master(config).await?.without_waiting();
    let opened = bound.open(Clock::System, run.metrics.clone(), &run.tasks);
    opened.await.map(Arc::new).map_err(failed)
}

/// Routes requests to `master` until it is interrupted or `stay` ends, and then closes it.
async fn serve_master(
    run: &RoleRun<'_>,
    index: usize,
    master: &Arc<Master>,
    stay: impl Future<Output = StopReason>,
) -> StopReason {
    let machine = run.machine;
    evacuation::inform(machine, master);
    machine.live.set_master(index, Some(master.clone()));
    let reason = tokio::select! {
        reason = run.interrupted() => reason,
        reason = stay => reason,
        why = master_disk_failure(master) => StopReason::Failed(why),
    };
    machine.live.set_master(index, None);
    // Hand over leadership before the master's port closes.
    drop(timeout(FAILED_CLOSE_LIMIT, master.hand_over()).await);
    run.close(&reason, master.stop()).await;
    reason
}

/// Waits until the master's disk has failed, and returns the cause. The master would wait for that
/// disk, and keep it from being unmounted.
async fn master_disk_failure(master: &Master) -> String {
    loop {
        if let Some(why) = master.disk_failure() {
            return why;
        }
        sleep(Clock::System.until_tick(FIRST_RESTART_PAUSE)).await;
    }
}

/// Waits until the master is a voter, then records the `spare` disk as its home. Returns `false` if
/// it has to return to its former disk instead.
async fn adopt_spare_disk(
    run: &RoleRun<'_>,
    index: usize,
    spare: MountedDisk,
    master: &Master,
) -> bool {
    let clock = Clock::System;
    let mut returned = None;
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
    state.roster.move_master(index, spare.mount.server);
    state.end_departure(index);
    drop(state);
    let port = master.public_address().port();
    let dir = run.dir.display();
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

/// Polls `find` until it returns a disk. `None` once the supervisor is stopping.
async fn wait_for(
    machine: &Machine,
    supervisor: &Tasks,
    find: impl Fn(&mut MachineState) -> Option<MountedDisk>,
) -> Option<MountedDisk> {
    while !supervisor.is_stopping() {
        if let Some(mounted) = find(&mut machine.state.lock()) {
            return Some(mounted);
        }
        supervisor.pause(TICK).await;
    }
    None
}

impl<'a> RoleRun<'a> {
    fn new(
        machine: &'a Machine,
        dir: &'a Path,
        mounted: Option<MountedDisk>,
        supervisor: &'a Tasks,
    ) -> Self {
        let metrics = machine.metrics.labelled("disk", &name_of(dir));
        Self { machine, dir, mounted, supervisor, tasks: supervisor.independent(), metrics }
    }

    fn on_disk(machine: &'a Machine, mounted: MountedDisk, supervisor: &'a Tasks) -> Self {
        Self::new(machine, &machine.dirs[mounted.disk], Some(mounted), supervisor)
    }

    async fn start<R>(
        &self,
        start: impl Future<Output = Result<R, Exit>>,
    ) -> Result<R, StopReason> {
        tokio::select! {
            started = start => started.map_err(|exit| match exit {
                Exit::Failed(why) | Exit::Usage(why) => StopReason::Failed(why),
                other => StopReason::Failed(format!("{other:?}")),
            }),
            reason = self.disk_lost() => Err(reason),
        }
    }

    /// Waits until the role's data disk has failed or was exchanged, or the process stops.
    async fn disk_lost(&self) -> StopReason {
        let Some(mounted) = self.mounted else {
            self.supervisor.stopped().await;
            return StopReason::Stopping;
        };
        while self.machine.state.lock().mounted(mounted.disk) == Some(mounted) {
            if !self.supervisor.pause(TICK).await {
                return StopReason::Stopping;
            }
        }
        StopReason::Displaced
    }

    /// Waits until the role fails, its disk is lost, or the process stops.
    async fn interrupted(&self) -> StopReason {
        tokio::select! {
            reason = self.disk_lost() => reason,
            () = self.tasks.stopped() => StopReason::Failed(self.tasks.failure().unwrap_or_default().to_owned()),
        }
    }

    async fn close(&self, reason: &StopReason, close: impl Future<Output = ()>) {
        self.tasks.stop();
        self.tasks.drain(DRAIN_LIMIT).await;
        let limit =
            if matches!(reason, StopReason::Stopping) { STOP_LIMIT } else { FAILED_CLOSE_LIMIT };
        if timeout(limit, close).await.is_err() {
            let dir = self.dir.display();
            tracing::warn!("disk {dir} does not respond, so its files stay open");
        }
    }

    /// Stops the role's tasks and withdraws its metrics. If the role failed, logs that and returns
    /// a message for the disk's status.
    fn finish(&self, role: &str, reason: StopReason) -> Option<String> {
        self.tasks.stop();
        self.metrics.withdraw();
        let StopReason::Failed(why) = reason else { return None };
        if let Some(mounted) = self.mounted {
            self.machine.state.lock().disks[mounted.disk].is_suspect = true;
        }
        let dir = self.dir.display();
        tracing::error!("the {role} on {dir} has stopped, and restarts if the disk works: {why}");
        Some(format!("its {role} has stopped: {why}"))
    }

    /// Waits for `pause` after a failure, and doubles it. The wait ends early if the disk is lost.
    /// In that case, or without a failure, `pause` is reset.
    async fn back_off(mut self, has_failed: bool, pause: &mut Duration) {
        // Drop the metrics first, because their registered collectors keep the role's files open.
        self.metrics = Metrics::default();
        *pause = if has_failed && timeout(*pause, self.disk_lost()).await.is_err() {
            doubled(*pause, 1, LONGEST_RESTART_PAUSE)
        } else {
            FIRST_RESTART_PAUSE
        };
    }
}
