//! Runs `dulse restore`, and ends it with a summary and an exit code.

use dulse_cli_roles::admin::with_progress;
use dulse_shared::{eprintln, plural::counted, process::Exit};

use super::{
    args::{RestoreDataArgs, Target},
    fids, objects,
    report::{Omissions, Report},
    source::Source,
};
use crate::runtime::succeed_if;

impl RestoreDataArgs {
    pub(crate) async fn run(&self) -> Result<(), Exit> {
        let target = self.target().await?;
        let source = Source::open(&self.from, self.at)?;
        if self.dry_run {
            eprintln!("this is a dry run: the lines below say what a run would do");
        }
        let report = Report::new(self.output.json, self.dry_run);
        let work = async {
            match &target {
                Target::Objects(target) => {
                    objects::restore(self, &source, target.clone(), &report).await
                }
                Target::Files(fids) => fids::restore(self, &source, fids, &report).await,
            }
        };
        let result = with_progress(Box::pin(work), || report.progress_line()).await;
        let counts = report.counts();
        if result.is_ok() || !counts.is_empty() {
            report.print_summary(source.generation.info());
        }
        result?;
        for line in self.account(&target, &source, &report) {
            eprintln!("{line}");
        }
        succeed_if(counts.failed == 0)
    }

    /// The last lines of a run: each kind of thing that it has left out, and how to get it.
    fn account(&self, target: &Target, source: &Source, report: &Report) -> Vec<String> {
        let counts = report.counts();
        let Omissions { acls, noncurrent_versions, unread } = report.omissions();
        let mut lines = Vec::new();
        if !report.has_found_missing() {
            lines.push(if report.has_new_bucket() {
                "the bucket is empty in this generation".to_owned()
            } else {
                format!("nothing was missing of what generation {} has", source.generation.number)
            });
        }
        if counts.failed > 0 {
            lines.push("each failure has a line above: remove its cause, and repeat".to_owned());
        }
        if counts.differs > 0 && !self.overwrite {
            lines.push("what differs is left as it is: pass --overwrite to replace it".to_owned());
        }
        if counts.expired > 0 {
            let text = "an enabled lifecycle rule would have expired the skipped objects: correct \
                        the rule, or name a key";
            lines.push(text.to_owned());
        }
        if let (Target::Objects(target), 1..) = (target, noncurrent_versions) {
            lines.push(format!(
                "left out {}, which an existing bucket does not take: run `{}`",
                counted(noncurrent_versions, "noncurrent version"),
                objects::versions_command(source, target, source.generation.number)
            ));
        }
        if acls > 0 {
            lines.push(format!(
                "left out grants in the ACLs of {}, so that nobody gains access: set them with \
                 `aws s3api put-object-acl`",
                counted(acls, "version")
            ));
        }
        if unread > 0 {
            lines.push(format!(
                "did not read {}: if `dulse volume scrub` finds damage, repeat the command",
                counted(unread, "unchanged object")
            ));
        }
        lines.extend(source.older_generations(self.overwrite));
        lines
    }
}
