//! `dulse volume`: configures and starts a volume server.

use std::{sync::Arc, time::Duration};

use dulse_shared::{
    clock::Clock,
    net::{address::ServerAddress, listening::Listening, metrics::Metrics, tasks::Tasks},
    process::{Exit, failed},
    shell::ShellCommand,
    wire::DiskType,
};
use dulse_volume::{
    VolumeOptions, VolumeServer,
    config::{DirConfig, DirLimits, VolumeServerConfig},
    disk::MountGuard,
    maintenance::Routine,
};

use super::{
    in_place_restore::InPlaceRestore,
    lifetime::{self, RunningRoles},
    listening::{self, cluster_port, default_dir},
    minio, mounts,
    ready::ReadyText,
};
use crate::flags::{CatalogArgs, FidApiArgs, ListenArgs, StoreArgs, VolumeDir, VolumeServerArgs};

/// The size limit of a needle: 256 MB.
pub(super) const MAX_NEEDLE_BYTES: u64 = 256 << 20;
/// How long background work waits after a start, while caches fill and clients catch up.
const QUIET_AFTER_START: Duration = Duration::from_secs(600);

/// Runs a volume server until it is told to stop.
pub fn run_volume(args: VolumeServerArgs) -> Result<(), Exit> {
    args.memory.install()?;
    let cluster_port = cluster_port(args.cluster_port, args.port, "volume")?;
    let masters = args.masters();
    let dirs = with_limits(dirs(args.dir)?, &args.store)?;
    let listening = listening::for_non_master(&args.peers, &args.listen)?;
    listening::warn_of_open_writes(&listening, args.fid_api);
    // Only a restore uses the catalog URL, but an invalid one is always refused.
    args.catalog.database()?;
    let paths: Vec<_> = dirs.iter().map(|dir| dir.path.clone()).collect();
    mounts::await_disks(&paths);
    minio::refuse(&paths)?;
    let options = volume_options(args.fid_api, &args.store, &listening)?;
    let address =
        ServerAddress { host: listening.advertise.clone(), port: args.port, cluster_port };
    let config = volume_config(dirs, &address, masters, &listening, args.store, options);
    lifetime::run(listening.tls.clone(), None, async |tasks| {
        start(config, (&args.listen, &args.catalog), &listening, tasks).await
    })
}

fn dirs(given: Vec<VolumeDir>) -> Result<Vec<VolumeDir>, Exit> {
    if !given.is_empty() {
        return Ok(given);
    }
    Ok(vec![VolumeDir { path: default_dir()?, disk: DiskType::default() }])
}

/// Pairs each directory with its limits.
pub(super) fn with_limits(dirs: Vec<VolumeDir>, args: &StoreArgs) -> Result<Vec<DirConfig>, Exit> {
    let limits = DirLimits::spread(&args.max_volumes, &args.min_free_space, dirs.len());
    let limits = limits.map_err(Exit::Usage)?;
    let config = |(VolumeDir { path, disk }, limits)| DirConfig { path, disk, limits };
    Ok(dirs.into_iter().zip(limits).map(config).collect())
}

async fn start(
    config: VolumeServerConfig,
    (listen, catalog): (&ListenArgs, &CatalogArgs),
    listening: &Listening,
    tasks: &Tasks,
) -> Result<VolumeServer, Exit> {
    let restore = InPlaceRestore::find(&config.dirs)?;
    let restore = restore.begin(listen, &config.masters, catalog).await?;
    let volume = start_volume(config, &Metrics::default(), tasks).await?;
    volume.ready().await;
    restore.finish().await?;
    let url = listening::url(listening, volume.public_address());
    let mut ready = ReadyText::default();
    ready.listener("volume server", &url, volume.cluster_address());
    ready.data_dirs(&volume.room());
    ready.suggest(&ShellCommand::new("curl").arg(format!("{url}/status")));
    ready.print();
    Ok(volume)
}

impl RunningRoles for VolumeServer {
    async fn close(self) {
        self.stop().await;
    }
}

pub(super) fn volume_config(
    dirs: Vec<DirConfig>,
    address: &ServerAddress,
    masters: Vec<ServerAddress>,
    listening: &Listening,
    args: StoreArgs,
    options: VolumeOptions,
) -> VolumeServerConfig {
    VolumeServerConfig {
        dirs,
        listening: listening.clone(),
        port: address.port,
        cluster_port: address.cluster_port,
        public_url: args
            .public_url
            .or_else(|| listening::default_public_url(listening, address.port)),
        masters,
        data_center: args.data_center,
        rack: args.rack,
        large_volumes: args.large_volumes,
        max_needle_bytes: MAX_NEEDLE_BYTES,
        repair_rate: args.repair_rate,
        read_mode: args.read_mode,
        options,
        routine: Routine {
            scrub_interval: Some(args.scrub_interval).filter(|interval| !interval.is_zero()),
            scrub_bytes_per_sec: args.scrub_rate,
            quiet_after_start: QUIET_AFTER_START,
            garbage_threshold: Some(args.garbage_threshold).filter(|part| *part < 1.0),
        },
    }
}

pub(super) fn volume_options(
    fid_api: FidApiArgs,
    args: &StoreArgs,
    listening: &Listening,
) -> Result<VolumeOptions, Exit> {
    let mut options = VolumeOptions::default();
    options.s3_only = fid_api.s3_only;
    // With a signing key, an application needs the trust of `owner` to get its tokens.
    let has_key = listening.tokens.write.is_some() || listening.tokens.read.is_some();
    options.distrusts_owner = args.public_url.is_some() && !has_key;
    options.is_compression_off = !args.compression;
    if let Some(token) = args.changes_token.read()? {
        options.enable_change_feed(&token);
    }
    Ok(options)
}

pub(super) async fn start_volume(
    config: VolumeServerConfig,
    metrics: &Metrics,
    tasks: &Tasks,
) -> Result<VolumeServer, Exit> {
    let disk = Arc::new(MountGuard::default());
    VolumeServer::start(disk, config, Clock::System, metrics.clone(), tasks).await.map_err(failed)
}
