//! Access control, usage and quotas through the whole protocol layer, on a catalog and needles in memory.

mod acls;
mod admission;
mod can_i;
mod cluster;
mod credentials;
mod evasion;
mod events;
mod fixture;
mod iam_guide;
mod interposed;
mod listings;
mod matrix;
mod policies;
mod quotas;
mod recreation;
mod replication;
mod replication_scans;
mod responses;
mod work_limit;
