//! Static websites: a bucket's configuration, and the port that serves its pages to anonymous visitors.

pub(super) mod configuration;
mod error_page;
mod gzip;
pub(super) mod hosts;
mod pages;
mod port;
pub(super) mod redirects;

pub use hosts::WebsiteHosts;
pub use port::WebsitePort;
