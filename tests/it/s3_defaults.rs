//! S3's default settings neither change the wrong bucket, nor show a store to visitors.

mod bucket_names;
mod hosts;
mod root_key;

use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);
