//! Which masters form the cluster: how they find each other, found it, join it and leave it.

pub(super) mod admission;
pub(super) mod discovery;
pub(super) mod founding;
pub(super) mod hello;
pub(super) mod joining;
pub(super) mod membership;
pub(super) mod naming;
pub(super) mod peers;
