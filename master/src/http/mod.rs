//! The pages and the administrative routes of both ports.

mod actions;
mod admin_auth;
mod assets;
mod backup;
mod collection;
mod collection_list;
mod console_assets;
mod console_port;
mod file_metadata;
mod file_pages;
mod frame;
mod grow;
mod machines;
mod master_list;
mod openapi;
mod operator_routes;
mod page_routes;
mod restart;
mod server_list;
#[cfg(test)]
mod tests;
mod ui;
mod vacuum;
mod volume_detail;

pub use console_port::console_routes;
pub use operator_routes::operator_routes;
pub use page_routes::page_routes;
