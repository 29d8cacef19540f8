//! The commands that upload, download, delete and look up files through the fid API.

mod delete;
mod fid_list;
mod get;
mod lookup;
mod put;
mod safe_stop;

pub(crate) use delete::DeleteArgs;
pub(crate) use fid_list::with_listed_fids;
pub(crate) use get::GetArgs;
pub(crate) use lookup::LookupArgs;
pub(crate) use put::PutArgs;
