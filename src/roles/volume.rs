//! `dulse volume`: a volume server from its flags to its ready line.

use std::time::Duration;

use dulse_shared::{
    clock::Clock,
    net::{address::ServerAddress, listening::Listening, metrics::Metrics, tasks::Tasks},
    wire::DiskType,
};
use dulse_volume::{
    config::{DirConfig, DirLimits, VolumeServerConfig},
    maintenance::Routine,
    server::{VolumeOptions, VolumeServer},
};

use super::{
    lifetime::{self, Running},
    listening::{self, cluster_port, default_dir},
    mounts,
    ready::ReadyText,
};
use crate::{
    admin::InPlaceRestore,
    flags::{CatalogArgs, FidApiArgs, ListenArgs, StoreArgs, VolumeDir, VolumeServerArgs},
    process::{Exit, one_line},
};

/// The most a needle holds: 256 MB.
pub(super) const MAX_NEEDLE_BYTES: u64 = 256 << 20;
/// A server that was just started has caches to fill and clients that waited for it.
const QUIET_AFTER_START: Duration = Duration::from_secs(600);

/// Runs a volume server until it is told to stop.
pub(crate) fn run_volume(args: VolumeServerArgs) -> Result<(), Exit> {
    let cluster_port = cluster_port(args.cluster_port, args.port, "volume")?;
    let dirs = with_limits(dirs(args.dir)?, &args.store)?;
    let place = VolumePlace { dirs, port: args.port, cluster_port, masters: args.master };
    let listening = listening::from_args(&args.listen)?;
    // Only a restore uses it, but an invalid one is refused in any case.
    args.catalog.database()?;
    mounts::await_disks(&place.dirs.iter().map(|dir| dir.path.clone()).collect::<Vec<_>>());
    let config = volume_config(place, &listening, args.store);
    lifetime::run(listening.tls.clone(), async |tasks| {
        start(config, args.fid_api, (&args.listen, &args.catalog), &listening, tasks).await
    })
}

fn dirs(asked_for: Vec<VolumeDir>) -> Result<Vec<VolumeDir>, Exit> {
    if !asked_for.is_empty() {
        return Ok(asked_for);
    }
    Ok(vec![VolumeDir { path: default_dir()?, disk: DiskType::default() }])
}

/// The directories, each with its own of the limits that were given.
pub(super) fn with_limits(dirs: Vec<VolumeDir>, args: &StoreArgs) -> Result<Vec<DirConfig>, Exit> {
    let limits = DirLimits::spread(&args.max_volumes, &args.min_free_space, dirs.len());
    let limits = limits.map_err(Exit::Usage)?;
    let config = |(VolumeDir { path, disk }, limits)| DirConfig { path, disk, limits };
    Ok(dirs.into_iter().zip(limits).map(config).collect())
}

async fn start(
    config: VolumeServerConfig,
    fid_api: FidApiArgs,
    (listen, catalog): (&ListenArgs, &CatalogArgs),
    listening: &Listening,
    tasks: &Tasks,
) -> Result<VolumeServer, Exit> {
    let restore = InPlaceRestore::find(&config.dirs)?;
    let restore = restore.begin(listen, &config.masters, catalog).await?;
    let volume = start_volume(config, fid_api, &Metrics::default(), tasks).await?;
    volume.ready().await;
    restore.finish().await?;
    let url = listening::url(listening, volume.public_address());
    let mut ready = ReadyText::default();
    ready.listener("volume server", &url, volume.cluster_address());
    ready.room(&volume.room());
    ready.attempt(&format!("curl {url}/status"));
    ready.print();
    Ok(volume)
}

impl Running for VolumeServer {
    async fn close(self) {
        self.stop().await;
    }
}

/// What differs between a volume server of its own and one beside its master.
pub(super) struct VolumePlace {
    pub(super) dirs: Vec<DirConfig>,
    pub(super) port: u16,
    pub(super) cluster_port: u16,
    pub(super) masters: Vec<ServerAddress>,
}

pub(super) fn volume_config(
    place: VolumePlace,
    listening: &Listening,
    args: StoreArgs,
) -> VolumeServerConfig {
    VolumeServerConfig {
        dirs: place.dirs,
        listening: listening.clone(),
        port: place.port,
        cluster_port: place.cluster_port,
        public_url: args.public_url,
        masters: place.masters,
        data_center: args.data_center,
        rack: args.rack,
        large_volumes: args.large_volumes,
        max_needle_bytes: MAX_NEEDLE_BYTES,
        repair_rate: args.repair_rate,
        read_mode: args.read_mode,
        routine: Routine {
            scrub_interval: Some(args.scrub_interval).filter(|interval| !interval.is_zero()),
            scrub_bytes_per_sec: args.scrub_rate,
            quiet_after_start: QUIET_AFTER_START,
            garbage_threshold: Some(args.garbage_threshold).filter(|part| *part < 1.0),
        },
    }
}

pub(super) async fn start_volume(
    config: VolumeServerConfig,
    fid_api: FidApiArgs,
    metrics: &Metrics,
    tasks: &Tasks,
) -> Result<VolumeServer, Exit> {
    let mut options = VolumeOptions::default();
    options.s3_only = fid_api.s3_only;
    VolumeServer::start_with(config, options, Clock::System, metrics.clone(), tasks)
        .await
        .map_err(|error| Exit::Failed(one_line(&error)))
}
