//! Samples the data for the graphs on the admin pages, and saves it in a file.

pub(crate) mod file;
mod traffic;

pub(crate) use traffic::ClusterTraffic;
