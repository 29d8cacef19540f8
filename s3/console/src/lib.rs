//! The S3 console, which runs in the browser and calls the S3 port. Internal: it has no stable API.
//!
//! The master serves these assets, and renders the pages in `templates/`.

mod assets;

pub use assets::ASSETS;
