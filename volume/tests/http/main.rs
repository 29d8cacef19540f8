//! The public port of a volume server on a real socket, over a real store, without masters.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests are free to")]

mod charsets;
mod codes;
mod exact_bytes;
mod generated;
mod golden;
mod harness;
mod image_formats;
mod images;
mod manifests;
mod pages;
mod reads;
mod writes;
