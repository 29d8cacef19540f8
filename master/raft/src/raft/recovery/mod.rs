//! Masters whose history is damaged or is not the cluster's: how they are detected, and how one
//! rejoins the others or continues alone.

pub(super) mod damage;
pub(super) mod damaged_files;
pub(super) mod divergence;
pub(super) mod sole_voter;
pub(super) mod stray;
pub(super) mod survivor;
pub(super) mod timeline;
pub(super) mod unused;
