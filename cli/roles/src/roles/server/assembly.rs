//! Assembles `dulse server`: checks its directories, starts the storage on them and then the S3
//! gateway, and prints the ready text.

use std::path::{Path, PathBuf};

use dulse_backup::directory::BackupDir;
use dulse_shared::{
    net::{
        address::{ServerAddress, is_loopback},
        listening::Listening,
        metrics::Metrics,
        tasks::Tasks,
    },
    process::Exit,
    shell::ShellCommand,
};
use dulse_volume::config::check_volume_size_limit;

use super::{
    disks::{DiskPlan, SeveralDisks, is_listed_on, refuse_one_of_several},
    master_dirs::{self, MasterDirs},
    membership::{keeps_one_volume_server, omits_this_machine, refuse_master_state},
    one_disk::OneDisk,
    plan::{ServerPlan, dir_configs},
    storage::Storage,
    unused_store::yield_to_peers,
};
use crate::{
    flags::{S3Settings, ServerArgs, minio_tls, server_dirs},
    roles::{
        gateway::{self, GatewayHost},
        lifetime::{self, RunningRoles},
        listening::{self, default_dir},
        minio::{MinioDirs, root_key_marker::RootKeyMarker},
        mounts,
        ready::ReadyText,
        s3_listener::{GatewayPorts, S3Listener},
        volume::MAX_NEEDLE_BYTES,
    },
};

/// Runs a server until it is told to stop.
pub fn run_server(args: ServerArgs) -> Result<(), Exit> {
    args.memory.install()?;
    if let Some(limit) = args.cluster.volume_size_limit {
        check_volume_size_limit(limit.get(), MAX_NEEDLE_BYTES, args.store.large_volumes)
            .map_err(Exit::Usage)?;
    }
    let bind = args.listen.bind.as_deref().or(args.listen.ip.as_deref());
    let is_loopback_only = bind.map_or(args.cluster.peers.is_empty(), is_loopback);
    let has_default_key = args.s3.root_key.check_default(is_loopback_only)?;
    let mut dirs = await_data_dirs(&args)?;
    let given_dirs = dirs.clone();
    let mut minio = MinioDirs::examine(&mut dirs, &args)?;
    // The `.dulse` directory inside MinIO's may be on a separate disk.
    if dirs != given_dirs {
        mounts::await_disks(&dirs);
    }
    minio.root_key_marker = RootKeyMarker::examine(&dirs, has_default_key)?;
    let is_unlisted = omits_this_machine(&args.cluster.peers, &args.listen)?;
    let given_master_dirs = master_dirs::parse_flag(&args.master_dir, &given_dirs)?;
    if let ([only], []) = (given_dirs.as_slice(), given_master_dirs.as_slice()) {
        mounts::await_master_disk(only);
    }
    if is_unlisted || args.cluster.peers.len() > 1 {
        dirs.iter().try_for_each(|dir| yield_to_peers(dir))?;
    }
    if is_unlisted {
        refuse_master_state(&dirs, &given_master_dirs)?;
    }
    let mut plan = ServerPlan::new(&args, !is_unlisted)?;
    if is_unlisted {
        tracing::info!(
            "--peers does not list this machine, so it runs no master: it joins as {}, and the \
             masters' own settings apply",
            plan.listening.advertise
        );
    }
    if dirs.len() == 1 || (is_unlisted && keeps_one_volume_server(&plan, &dirs)) {
        refuse_one_of_several(&dirs[0])?;
        let configs = dir_configs(&dirs, &args)?;
        if plan.has_master {
            let homes = [Some(dirs[0].clone())];
            plan.master_dirs = master_dirs::validate(&given_master_dirs, &dirs, &homes)?;
        }
        if let Some(master_dirs) = &mut plan.master_dirs {
            master_dirs.await_disks();
            refuse_used_master(&minio, &dirs[0], master_dirs)?;
        }
        let s3 = s3_settings(&args, &dirs)?;
        minio.mark()?;
        serve(&plan, s3, minio, async |metrics, tasks| {
            OneDisk::start(&plan, configs, metrics, tasks).await
        })
    } else {
        let dirs = absolute(&dirs)?;
        let s3 = s3_settings(&args, &dirs)?;
        let mut plan = DiskPlan::new(plan, dirs.len())?;
        if plan.server.has_master {
            let homes = plan.master_homes(&dirs);
            plan.server.master_dirs = master_dirs::validate(&given_master_dirs, &dirs, &homes)?;
        }
        serve(&plan.server, s3, minio, async |metrics, tasks| {
            SeveralDisks::start(&plan, dirs, metrics, tasks).await
        })
    }
}

/// Reads the gateway's settings, and tells its access log the reserves of the data directories.
fn s3_settings(args: &ServerArgs, dirs: &[PathBuf]) -> Result<S3Settings, Exit> {
    let settings = args.s3.read(dirs)?;
    if let Some(log) = &settings.config.access_log {
        // One value applies to all directories.
        for (dir, reserve) in dirs.iter().zip(args.store.min_free_space.iter().cycle()) {
            log.leave_reserve(dir, |total_bytes| reserve.bytes(total_bytes));
        }
    }
    Ok(settings)
}

/// Returns the data directories, after waiting for their disks to be mounted.
fn await_data_dirs(args: &ServerArgs) -> Result<Vec<PathBuf>, Exit> {
    let mut dirs = server_dirs(&args.dir).map_err(Exit::Usage)?;
    if dirs.is_empty() {
        dirs.push(default_dir()?);
    }
    // A server with a roster runs on its other disks, and reports this one as failed.
    let is_dispensable = |dir: &PathBuf| {
        mounts::is_unmounted(dir)
            && dirs.iter().any(|other| !mounts::is_unmounted(other) && is_listed_on(other, dir))
    };
    let awaited: Vec<PathBuf> = dirs.iter().filter(|dir| !is_dispensable(dir)).cloned().collect();
    mounts::await_disks(&awaited);
    Ok(dirs)
}

/// Refuses to begin an import of MinIO's data, or the restore of a backup in `dir`, beside a master
/// that has been used. Both begin with a new `dir`, and must not leave the old catalog in use.
fn refuse_used_master(minio: &MinioDirs, dir: &Path, masters: &MasterDirs) -> Result<(), Exit> {
    // A start that failed early has used the master, and has left only its record here.
    let has_begun =
        mounts::is_initialized(dir) || matches!(MasterDirs::recorded_in(dir), Ok(Some(_)));
    let work = match (&minio.takeover, BackupDir::is_at(dir)) {
        _ if has_begun => return Ok(()),
        (Some(_), _) => "the import of MinIO's data",
        (None, true) => "the restore of a backup",
        (None, false) => return Ok(()),
    };
    match masters.paths().find(|master| mounts::is_initialized(master)) {
        Some(used) => Err(Exit::Usage(format!(
            "{work} needs a new master, but --master-dir {} has been used: move its files aside",
            used.display()
        ))),
        None => Ok(()),
    }
}

/// Makes the data directories absolute and normalized, because the disk roster identifies them by
/// these paths.
fn absolute(dirs: &[PathBuf]) -> Result<Vec<PathBuf>, Exit> {
    let absolute = |dir| std::path::absolute(dir).map(|dir| dir.components().collect());
    let dirs: Result<Vec<PathBuf>, _> = dirs.iter().map(absolute).collect();
    dirs.map_err(|error| Exit::Usage(format!("invalid --dir: {error}")))
}

fn serve<S: Storage>(
    plan: &ServerPlan<'_>,
    s3: S3Settings,
    minio: MinioDirs,
    start_storage: impl AsyncFnOnce(&Metrics, &Tasks) -> Result<S, Exit>,
) -> Result<(), Exit> {
    let mut s3_at = plan.listening.clone();
    if s3_at.tls.is_none() {
        s3_at.tls = minio_tls()?;
    }
    lifetime::run(s3_at.tls.clone(), s3.config.access_log.clone(), async |tasks| {
        let metrics = Metrics::default();
        // Report a port error only later: a second server on the same directory should first hear
        // that the directory is in use.
        let listener = S3Listener::open(&s3_at, &s3, &metrics, tasks).await;
        let storage = start_storage(&metrics, tasks).await?;
        let listener = listener?;
        let s3_requests = listener.requests.clone();
        let gateway = Some(PendingGateway { listener, settings: s3, minio, at: s3_at, metrics });
        Ok(Server { plan, storage, s3_requests, gateway })
    })
}

struct Server<'a, S> {
    plan: &'a ServerPlan<'a>,
    storage: S,
    s3_requests: Tasks,
    /// The S3 gateway, until its start begins.
    gateway: Option<PendingGateway>,
}

/// An S3 gateway whose port is open, and which waits for the storage.
struct PendingGateway {
    listener: S3Listener,
    settings: S3Settings,
    minio: MinioDirs,
    at: Listening,
    metrics: Metrics,
}

impl PendingGateway {
    async fn start(
        self,
        plan: &ServerPlan<'_>,
        storage: &impl Storage,
        tasks: &Tasks,
    ) -> Result<GatewayPorts, Exit> {
        let Self { listener, settings, minio, at, metrics } = self;
        storage.await_volumes().await?;
        minio.root_key_marker.leave().await;
        let config = storage.gateway_config()?;
        let own = storage.ports().master.map(|own| own.cluster.to_string());
        let others = plan.other_masters();
        let masters = own.into_iter().chain(others.iter().map(ServerAddress::cluster)).collect();
        let host = GatewayHost { config, masters, is_server: true, minio };
        gateway::serve(listener, settings, host, &at, &metrics, tasks).await
    }
}

impl<S: Storage> RunningRoles for Server<'_, S> {
    async fn finish_start(&mut self, tasks: &Tasks) -> Result<(), Exit> {
        let Some(gateway) = self.gateway.take() else { return Ok(()) };
        let s3_at = gateway.at.clone();
        let gateway = Box::pin(gateway.start(self.plan, &self.storage, tasks));
        let ((), ports) = tokio::try_join!(biased; self.storage.await_master(), gateway)?;
        self.storage.note_s3(ports.s3.port());
        announce(self.plan, &self.storage, ports, &s3_at);
        self.storage.await_failed_master().await?;
        self.storage.note_s3(ports.s3.port());
        Ok(())
    }

    fn s3_requests(&self) -> Option<&Tasks> {
        Some(&self.s3_requests)
    }

    async fn hand_over_leadership(&self) {
        self.storage.hand_over_leadership().await;
    }

    async fn close(self) {
        self.storage.close().await;
    }
}

fn announce(plan: &ServerPlan<'_>, storage: &impl Storage, s3: GatewayPorts, s3_at: &Listening) {
    let url = |address| listening::url(&plan.listening, address);
    let ports = storage.ports();
    let mut ready = ReadyText::default();
    let master_url = if let Some(own) = ports.master {
        ready.listener("master", &url(own.public), own.cluster);
        url(own.public)
    } else {
        ready.line("master", "none, because --peers does not list this machine");
        let scheme = if plan.listening.tls.is_some() { "https" } else { "http" };
        let first = plan.args.cluster.peers.first().unwrap_or(&plan.master);
        format!("{scheme}://{}", first.public())
    };
    match ports.volume_cluster {
        Some(cluster) => ready.listener("volume server", &url(ports.volume), cluster),
        None => ready.line("volume server", &url(ports.volume)),
    }
    ready.s3(s3, |address| listening::url(s3_at, address));
    ready.status_page(&master_url);
    plan.master_dirs.iter().flat_map(MasterDirs::paths).for_each(|dir| ready.state(dir));
    storage.describe_data(&mut ready);
    ready.suggest(&first_command(plan.args, &master_url));
    ready.print();
}

/// A command for the user to try, addressed to the master at `url`.
fn first_command(args: &ServerArgs, url: &str) -> ShellCommand {
    let curl = args.listen.tls.authority.curl();
    if args.fid_api.s3_only || args.listen.tokens.has_write_key() {
        curl.arg(format!("{url}/cluster/health"))
    } else {
        curl.flag("-F file=@README.md").arg(format!("{url}/submit"))
    }
}
