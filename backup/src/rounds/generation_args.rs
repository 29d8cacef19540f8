//! The `--at` flag, and opening the generation that it selects.

use std::{path::Path, sync::Arc};

use clap::Args;
use dulse_shared::{
    eprintln,
    process::{Exit, failed, raise_open_files},
    timestamp::time_text,
};

use crate::directory::{At, Generation, GenerationState, is_served};

/// Which generation a command reads.
#[derive(Debug, Args)]
pub struct GenerationArgs {
    /// The generation to use: its number, or a date (UTC) or RFC 3339 time to select the last one
    /// up to then [default: the latest].
    #[arg(long, value_name = "WHEN")]
    at: Option<At>,
}

impl GenerationArgs {
    pub fn is_given(&self) -> bool {
        self.at.is_some()
    }

    /// Opens the selected generation. Blocks while it opens the generation's files.
    pub fn open(&self, dir: &Path) -> Result<Arc<Generation>, Exit> {
        prepare_to_read(dir)?;
        let generation = Generation::open(dir, self.at).map_err(failed)?;
        if self.is_given() || generation.others > 0 || generation.state == GenerationState::Damaged
        {
            let info = generation.info();
            eprintln!(
                "using generation {} from {} ({})",
                info.number,
                time_text(info.date_ms()),
                info.state
            );
        }
        Ok(Arc::new(generation))
    }
}

/// Refuses a directory that a server has run in, and raises the limit of open files so that all
/// files of a backup can be opened.
pub fn prepare_to_read(dir: &Path) -> Result<(), Exit> {
    if is_served(dir) {
        return Err(Exit::Failed(format!(
            "{} is a server's data directory, not a backup: `dulse check` verifies it, and `dulse \
             server --dir` serves it",
            dir.display()
        )));
    }
    raise_open_files();
    Ok(())
}
