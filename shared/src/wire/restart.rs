//! The routes of a master's cluster port that pace a rolling restart.

/// The leader's route that asks whether a volume server may stop. `POST` the server's address. The
/// response is `null` if it is now that server's turn to stop, and otherwise the reason to wait.
pub const PREPARE_STOP_ROUTE: &str = "/admin/prepare-stop";

/// The leader's route that lists a server's volumes whose replicas are all running, but not yet in
/// sync. `POST` the server as a [`Member`](super::Member). The response has the volume ids.
pub const SYNCING_VOLUMES_ROUTE: &str = "/leader/syncing-volumes";
