//! `dulse backup generations`: lists and forgets the generations of a backup, without a cluster.

use std::path::PathBuf;

use clap::Args;
use dulse_backup::{
    directory::{ListedGeneration, Listing, forget_generations},
    rounds::prepare_to_read,
};
use dulse_cli_roles::flags::OutputArgs;
use dulse_shared::{
    eprintln,
    process::{Exit, failed},
    size::ByteSize,
    terminal::escaped,
    timestamp::time_text,
};

use crate::output::{add_table, say};

/// List the generations of a backup, with the space that each uses exclusively.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse backup generations /mnt/backup\n  \
    dulse backup generations /mnt/backup --forget 11,12")]
pub struct GenerationsArgs {
    /// The backup directory.
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Delete these older generations first. This works on a full disk, and cannot be undone.
    #[arg(long, value_name = "NUMBER", value_delimiter = ',')]
    forget: Vec<u64>,
    #[command(flatten)]
    output: OutputArgs,
}

impl GenerationsArgs {
    pub(crate) fn run(&self) -> Result<(), Exit> {
        prepare_to_read(&self.dir)?;
        if !self.forget.is_empty() {
            forget_generations(&self.dir, &self.forget).map_err(failed)?;
            for number in &self.forget {
                eprintln!("generation {number} is forgotten");
            }
        }
        let listing = Listing::read(&self.dir).map_err(failed)?;
        say::result(self.output.json, &listing, self.describe(&listing).trim_end())?;
        Ok(())
    }

    fn describe(&self, listing: &Listing) -> String {
        let dir = escaped(self.dir.display());
        let mut text = match listing.retention {
            Some(retention) => format!(
                "{dir} keeps generations by {retention}; the older ones add {}\n",
                ByteSize(listing.older_bytes)
            ),
            None => format!(
                "{dir} keeps one generation: to keep more, back up with --name or --keep-daily\n"
            ),
        };
        let row = |ListedGeneration { info, exclusive_bytes }: &ListedGeneration| {
            let exclusive = ByteSize(*exclusive_bytes).to_string();
            [info.number.to_string(), time_text(info.date_ms()), info.state.to_string(), exclusive]
        };
        let rows = listing.generations.iter().map(row).collect();
        add_table(&mut text, ["GENERATION", "DATE", "STATE", "ONLY IN IT"], rows);
        text
    }
}
