//! `dulse volume scrub`: verifies volumes on disk, and prints any corruption.

use clap::Args;
use dulse_cli_roles::flags::{AdminArgs, OutputArgs};
use dulse_client::admin::volume_work::{WorkProgress, WorkingServer};
use dulse_shared::{
    id::VolumeId,
    process::{Exit, failed},
    terminal::escaped,
    wire::{ScrubFinding, VolumeScrub, corruption::fid_without_cookie},
};

use super::work::report;

/// Verify the checksums of stored needles and report corruption.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse volume scrub\n  \
    dulse volume scrub --volume 3 --json")]
pub struct ScrubArgs {
    /// Volume to scrub [default: all].
    #[arg(long, value_name = "ID")]
    volume: Option<VolumeId>,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    admin: AdminArgs,
}

impl ScrubArgs {
    /// Scrubs one volume or all, and prints a line for each finding.
    pub(super) async fn run(&self) -> Result<(), Exit> {
        let client = self.admin.connect()?;
        let scrub = client.start_scrub(self.volume).await.map_err(failed)?;
        report(&scrub, self.output.json, |volume| volume.findings.is_empty(), render).await
    }
}

fn render(done: &WorkProgress<VolumeScrub>) -> String {
    let mut lines = Vec::new();
    for server in &done.servers {
        for scrub in &server.volumes {
            lines.extend(scrub.findings.iter().map(|finding| line(server, scrub, finding)));
            if scrub.more_findings > 0 {
                let volume = scrub.job.volume;
                let more = scrub.more_findings;
                lines.push(format!("volume {volume} on {}: {more} more", server.server));
            }
        }
    }
    lines.push(VolumeScrub::summary(done.servers.iter().flat_map(|server| &server.volumes)));
    lines.join("\n")
}

fn line(
    server: &WorkingServer<VolumeScrub>,
    scrub: &VolumeScrub,
    finding: &ScrubFinding,
) -> String {
    let ScrubFinding { offset, key, fid, reason } = finding;
    let reason = escaped(reason);
    let what = match (fid, key) {
        (Some(fid), _) => format!("needle {fid} cannot be read"),
        (None, Some(key)) => {
            format!("needle {} cannot be read", fid_without_cookie(scrub.job.volume, *key))
        }
        // No record starts at offset 0, so this finding is about a shard or a stub.
        (None, None) if *offset == 0 => return format!("volume {}: {reason}", scrub.job.volume),
        (None, None) => "corruption in garbage, no live needle is affected".to_owned(),
    };
    let volume = scrub.job.volume;
    let server = &server.server;
    format!("volume {volume} on {server}, offset {offset}: {what}: {reason}")
}

#[cfg(test)]
mod tests {
    use dulse_shared::{
        id::NeedleKey,
        wire::{JobPhase, VolumeJob},
    };

    use super::*;

    fn progress(findings: Vec<ScrubFinding>, more_findings: u64) -> WorkProgress<VolumeScrub> {
        let job = VolumeJob {
            volume: VolumeId::new(3).unwrap(),
            collection: dulse_shared::id::Collection::default(),
            phase: JobPhase::Idle,
            done_bytes: 0,
            total_bytes: 2048,
            completed: 1,
        };
        let volume = VolumeScrub {
            job,
            completed_at_secs: 9,
            findings,
            more_findings,
            repaired: 0,
            is_repairing: false,
        };
        let server = WorkingServer { server: "a:8080".to_owned(), volumes: vec![volume] };
        WorkProgress {
            done_bytes: 2048,
            total_bytes: 2048,
            is_complete: true,
            servers: vec![server],
        }
    }

    #[test]
    fn each_finding_has_a_line_that_says_what_is_lost() {
        assert_eq!(render(&progress(Vec::new(), 0)), "1 volume, 2 KB read: no errors");
        let key = NeedleKey::new(1);
        let finding = |key, fid: Option<&str>| ScrubFinding {
            offset: 8,
            key,
            fid: fid.map(str::to_owned),
            reason: "why".to_owned(),
        };
        let findings =
            vec![finding(key, Some("3,01637037d6")), finding(key, None), finding(None, None)];
        let text = render(&progress(findings, 4));
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(
            lines,
            [
                "volume 3 on a:8080, offset 8: needle 3,01637037d6 cannot be read: why",
                "volume 3 on a:8080, offset 8: needle 3,01???????? cannot be read: why",
                "volume 3 on a:8080, offset 8: corruption in garbage, no live needle is affected: why",
                "volume 3 on a:8080: 4 more",
                "1 volume, 2 KB read: 7 corrupt records",
            ]
        );
    }
}
