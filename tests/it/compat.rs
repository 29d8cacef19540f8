//! What earlier releases stored still opens, and their interfaces keep working.

mod fixtures;
#[cfg(target_os = "linux")]
mod raise;
mod release_1cc7fb4e;
mod release_26a5cf9d;
mod release_3f9cc79b;
mod release_43702c69;
mod release_53608ee2;
mod release_6194be87;
mod release_8950cd8d;
mod release_d99a105;
#[cfg(not(target_os = "macos"))] // It needs loopback addresses other than 127.0.0.1.
mod release_dfcfa25;
pub(crate) mod release_stores;
mod released;
