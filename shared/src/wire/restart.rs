//! The routes of a master's cluster port that pace a rolling restart.

/// `POST` a volume server's address to the leader. It returns `null` if that server now has the turn to stop,
/// and otherwise the reason to wait.
pub const PREPARE_STOP_ROUTE: &str = "/admin/prepare-stop";

/// `POST` a [`Member`](super::Member) to the leader. It returns the ids of that server's volumes whose
/// replicas are all running, but not yet in sync.
pub const SYNCING_VOLUMES_ROUTE: &str = "/leader/syncing-volumes";
