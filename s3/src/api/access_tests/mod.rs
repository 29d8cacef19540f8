//! Access control, usage and quotas through the whole protocol layer, on a catalog and needles in memory.

mod acls;
mod cluster;
mod credentials;
mod fixture;
mod matrix;
mod policies;
mod quotas;
