//! What commands print: lines, tables, times, paths and progress bars.

mod path_text;
mod request_bar;
pub(crate) mod say;
mod table;
pub(crate) mod utc;

pub(crate) use path_text::path_text;
pub(crate) use request_bar::RequestBar;
pub(crate) use table::{add_sparse_table, add_table};
