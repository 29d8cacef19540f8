//! The admin pages: what they and the commands show, and their actions. `scripts/check admin-pages` uses
//! them in a browser.

mod actions;
mod credentials;
mod drain;
mod files;
mod graphs;
mod inventory;
pub mod operator;
pub mod outages;
mod overview;
mod proxy;
