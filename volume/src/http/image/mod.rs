//! Cropping and resizing of images as they are read.
//!
//! `transform` decides the geometry, `render` does the pixel work, and `queue` bounds how much of it runs.

mod queue;
mod render;
mod transform;

pub(super) use self::{
    queue::{WAIT_LIMIT, transformed},
    transform::Transform,
};
