//! The one generation that a restore reads, and the others that it can advise.

use std::{path::Path, sync::Arc};

use dulse_backup::{
    directory::{At, Generation, GenerationInfo, Listing},
    rounds::{Kinship, kinship, prepare_to_read, require_inventory},
};
use dulse_cli_roles::flags::S3DataArgs;
use dulse_shared::{
    eprintln,
    process::{Exit, failed},
    shell::ShellCommand,
    timestamp::time_text,
};

pub(super) struct Source {
    pub(super) generation: Arc<Generation>,
}

impl Source {
    /// Opens the selected generation, and says which it is. Blocks while it opens the files.
    pub(super) fn open(dir: &Path, at: Option<At>) -> Result<Self, Exit> {
        prepare_to_read(dir)?;
        let generation = Generation::open(dir, at).map_err(failed)?;
        eprintln!("using {}", describe(generation.info()));
        Ok(Self { generation: Arc::new(generation) })
    }

    pub(super) async fn kinship(&self, data: &S3DataArgs) -> Result<Kinship, Exit> {
        let own = require_inventory(&data.admin.cluster.connect()?).await?.cluster;
        kinship(&own.to_string(), &*data.admin.catalog()?, &self.generation.manifest).await
    }

    /// Adds the flags that select a generation of this backup.
    pub(super) fn select(&self, command: ShellCommand, number: u64) -> ShellCommand {
        command.option("--from", self.generation.dir()).option("--at", number.to_string())
    }

    /// The directory's other generations, newest first.
    fn other_infos(&self) -> Vec<GenerationInfo> {
        let listing = Listing::read(self.generation.dir());
        let listing =
            listing.inspect_err(|error| eprintln!("cannot list the generations: {error}"));
        let infos = listing.into_iter().flat_map(|it| it.generations).map(|listed| listed.info);
        infos.rev().filter(|info| info.number != self.generation.number).collect()
    }

    /// Opens the directory's other generations one by one, newest first. Blocks.
    pub(super) fn others(&self) -> impl Iterator<Item = Arc<Generation>> {
        self.other_infos().into_iter().filter_map(|info| {
            let opened = Generation::open(self.generation.dir(), Some(At::Number(info.number)));
            opened.inspect_err(|error| warn_unsearched(info, error)).ok().map(Arc::new)
        })
    }

    /// The message for a target that this generation lacks. `newest` is the newest one that has it.
    pub(super) fn lacks(&self, what: &str, newest: Option<GenerationInfo>) -> String {
        let number = self.generation.number;
        match newest {
            Some(info) => format!(
                "generation {number} lacks {what}. The newest that has it is {}: pass --at {}",
                describe(info),
                info.number
            ),
            None => {
                format!("generation {number} lacks {what}, and no other readable generation has it")
            }
        }
    }

    /// The lines that list the older generations. Empty if there are none.
    pub(super) fn older_generations(&self, overwrites: bool) -> Vec<String> {
        let mut older = self.other_infos();
        older.retain(|info| info.number < self.generation.number);
        if older.is_empty() {
            return Vec::new();
        }
        let caution = if overwrites { " without --overwrite," } else { "" };
        let mut lines = vec![format!(
            "what was deleted or changed before generation {} is not restored: for that, repeat the \
             command{caution} with --at and one of these:",
            self.generation.number
        )];
        lines.extend(older.into_iter().map(|info| format!("  {}", describe(info))));
        lines
    }
}

pub(super) fn warn_unsearched(info: GenerationInfo, cause: impl std::fmt::Display) {
    eprintln!("warning: cannot search generation {}: {cause}", info.number);
}

fn describe(info: GenerationInfo) -> String {
    format!("generation {} from {} ({})", info.number, time_text(info.date_ms()), info.state)
}
