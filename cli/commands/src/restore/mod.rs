//! `dulse restore`: gets objects, buckets and files back from a backup into a running cluster.

mod args;
mod command;
mod fid_list;
mod fids;
mod objects;
mod report;
mod source;

pub use args::RestoreDataArgs;
pub(crate) use fid_list::parse_entry;
