//! Cropping, resizing and conversion of images as they are read.
//!
//! `transform` decides the geometry, `render` does the pixel work with `decode` and `encode`, and
//! `queue` bounds how much of it runs, and caches the results.

mod decode;
mod encode;
mod limits;
mod metadata;
mod queue;
mod render;
mod transform;

pub(super) use self::{
    queue::{Source, WAIT_LIMIT, transformed},
    transform::Transform,
};
