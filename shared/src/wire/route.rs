//! The paths on cluster ports that more than one crate names. A path that takes one type only is that type's
//! `ROUTE`.

// Routes of a master.
pub const CHANGE_REPLICAS: &str = "/admin/copies";
/// The route at which a gateway asks whether an upload to `volumeId` should restart under a new
/// fid, because a disk has stalled.
pub const DETOUR: &str = "/dir/detour";
pub const INTENT: &str = "/admin/intent";
pub const INVENTORY: &str = "/admin/inventory";
pub const MASTERS: &str = "/admin/masters";
pub const MIRROR: &str = "/admin/mirror";
pub const RECOVER: &str = "/admin/recover";
pub const RESERVE_IDS: &str = "/admin/reserve-ids";
pub const RESTORE_SETTINGS: &str = "/admin/restore-settings";
pub const RESTORE_VOLUME: &str = "/admin/restore-volume";
pub const VOLUME_SERVERS: &str = "/volume-servers";

// Routes of a volume server.
pub const IDENTITY: &str = "/admin/identity";
pub const SCRUB: &str = "/admin/scrub";
pub const VACUUM: &str = "/admin/vacuum";
pub const CREATE_VOLUME: &str = "/admin/volume/create";
pub const VOLUMES: &str = "/admin/volumes";
pub const CONFIGURE_REPLICA: &str = "/replica/configure";
pub const DISCARD_REPLICA: &str = "/replica/discard";
pub const RESTORE_REPLICA: &str = "/replica/restore";
pub const REPLICA_TAIL: &str = "/replica/tail";
