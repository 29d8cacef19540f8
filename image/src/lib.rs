//! Crops, resizes and converts images as they are read.
//!
//! The server parses only the parameters, in `transform`. `queue` caches the results and bounds the
//! work, and `supervisor` starts a `worker` process for each result. Only that process looks at an
//! image's bytes, in `render` and the modules below it.

mod colours;
mod decode;
mod encode;
mod limits;
mod link_query;
mod metadata;
mod queue;
mod render;
mod supervisor;
mod transform;
mod worker;

pub use self::{
    link_query::{is_link_parameter, link_query},
    queue::{CacheKey, Source, WAIT_LIMIT, transformed},
    render::Rendered,
    supervisor::{SourceData, enable_worker_processes},
    transform::{DEFAULT_QUALITY, Size, Transform, is_parameter},
    worker::run_if_worker,
};
