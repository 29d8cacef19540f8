//! `dulse restore`: gets objects, buckets and files back from a backup into a running cluster.

mod args;
mod command;
mod fids;
mod objects;
mod report;
mod source;

pub(crate) use args::RestoreDataArgs;
