//! The admin pages: what they and the commands show, and their actions. `scripts/check admin-pages` uses
//! them in a browser.

mod actions;
mod credentials;
mod drain;
mod files;
mod graphs;
mod inventory;
mod operator;
mod overview;
mod proxy;
