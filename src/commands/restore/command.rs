//! Runs `dulse restore`, and ends it with a summary and an exit code.

use dulse_process::Exit;

use super::{
    args::{RestoreDataArgs, Target},
    fids, objects,
    report::Report,
    source::Source,
};
use crate::admin::with_progress;

impl RestoreDataArgs {
    pub(crate) async fn run(&self) -> Result<(), Exit> {
        let target = self.target()?;
        let source = Source::open(&self.from, self.at)?;
        if self.dry_run {
            eprintln!("this is a dry run: the lines below say what a run would do");
        }
        let report = Report::new(self.output.json, self.dry_run);
        let work = async {
            match target {
                Target::Objects(target) => objects::restore(self, &source, target, &report).await,
                Target::Files(fids) => fids::restore(self, &source, &fids, &report).await,
            }
        };
        let progress = || format!("so far: {}", report.counts());
        let result = with_progress(Box::pin(work), progress).await;
        let counts = report.counts();
        if result.is_ok() || !counts.is_empty() {
            report.print_summary(source.generation.info());
        }
        result?;
        if counts.differs > 0 && !self.overwrite {
            eprintln!("what differs is left as it is: pass --overwrite to replace it");
        }
        if counts.expired > 0 {
            eprintln!(
                "an enabled lifecycle rule would have expired the skipped objects: correct the \
                 rule, or name a key"
            );
        }
        if !report.has_found_missing() {
            let found = if report.has_new_bucket() {
                "the bucket is empty in this generation"
            } else {
                "nothing was missing"
            };
            eprintln!("{found}{}", source.older_generations());
        }
        if counts.failed == 0 { Ok(()) } else { Err(Exit::Reported) }
    }
}
