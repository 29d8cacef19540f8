//! Static websites: a bucket's configuration, and the port that serves its pages to anonymous visitors.

pub(super) mod configuration;
mod error_page;
mod hosts;
pub(super) mod operations;
mod pages;
mod port;
pub(super) mod redirects;

pub use hosts::WebsiteHosts;
pub(super) use port::Hosting;
pub use port::WebsitePort;
