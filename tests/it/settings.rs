//! Settings as people type them.

mod capacity;
mod file_browser;
mod gateway;
mod paths;
mod root_key;
mod s3_flags;
mod seaweedfs_flags;
mod text_files;
mod values;
mod variables;
