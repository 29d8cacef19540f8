//! Creates a bucket for each subdirectory of a data directory, as MinIO does, both at the start and
//! when one appears later.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use dulse_s3::{Gateway, check_bucket_name};
use dulse_s3_gateway::audit;
use dulse_s3_minio::{Entry, SYSTEM_DIR, Walk};
use dulse_shared::{net::tasks::Tasks, platform::is_bind_mount};

/// The subdirectories that dulse or a file system creates, which never become buckets.
const OWN: [&str; 3] = ["lost+found", "master", "trash"];
/// How often to look for new subdirectories. It is short because scripts use a bucket right after
/// its `mkdir`, and a poll costs only one `stat` for each data directory.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// How many entries of a subdirectory are examined, which is enough to tell what it holds.
const EXAMINED_ENTRIES: usize = 100;

#[derive(Default)]
pub(in crate::roles) struct BucketDirs {
    data_dirs: Vec<PathBuf>,
    seen: BTreeSet<PathBuf>,
    /// The data directories' modification times at the last two polls. Two are kept because
    /// timestamps are coarse, so one change can hide the next.
    modified: [Vec<Option<SystemTime>>; 2],
    /// The buckets to create for the subdirectories that existed at the start.
    pub(in crate::roles) initial: Vec<String>,
}

impl BucketDirs {
    /// Finds the subdirectories of `data_dirs` that should become buckets. `is_new` is true if
    /// neither MinIO nor dulse has used the directories.
    pub(super) fn find(data_dirs: Vec<PathBuf>, is_new: bool) -> Result<Self, String> {
        let mut dirs = Self { data_dirs, ..Self::default() };
        for path in dirs.unseen()? {
            dirs.initial.extend(bucket_of(&path, is_new)?);
        }
        Ok(dirs)
    }

    /// Creates the bucket of each new subdirectory, until `tasks` stop.
    pub(in crate::roles) fn watch(mut self, gateway: Gateway, tasks: &Tasks) {
        if self.data_dirs.is_empty() {
            return;
        }
        let inner = tasks.clone();
        let watch = async move {
            while inner.pause(POLL_INTERVAL).await {
                let names;
                (names, self) = match tokio::task::spawn_blocking(move || (self.poll(), self)).await
                {
                    Ok(polled) => polled,
                    Err(error) => return inner.fail(error.to_string()),
                };
                for name in names {
                    create(&gateway, &name, &inner).await;
                }
            }
        };
        tasks.spawn("bucket directories", audit::inherited(watch));
    }

    fn poll(&mut self) -> Vec<String> {
        let modified = |dir| fs::metadata(dir).and_then(|found| found.modified()).ok();
        let now: Vec<_> = self.data_dirs.iter().map(modified).collect();
        if self.modified.iter().all(|earlier| *earlier == now) {
            return Vec::new();
        }
        self.modified = [std::mem::take(&mut self.modified[1]), now];
        let warn = |cause: &String| tracing::warn!("{cause}");
        let paths = self.unseen().inspect_err(warn).unwrap_or_default();
        paths.iter().filter_map(|path| bucket_of(path, false).inspect_err(warn).ok()?).collect()
    }

    fn unseen(&mut self) -> Result<Vec<PathBuf>, String> {
        let mut present = BTreeSet::new();
        for dir in &self.data_dirs {
            let unreadable = |error| format!("cannot read {}: {error}", dir.display());
            let entries = match fs::read_dir(dir) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                entries => entries.map_err(unreadable)?,
            };
            for entry in entries {
                present.extend(Some(entry.map_err(unreadable)?.path()).filter(|it| it.is_dir()));
            }
        }
        let unseen = present.difference(&self.seen).cloned().collect();
        self.seen = present;
        Ok(unseen)
    }
}

async fn create(gateway: &Gateway, name: &str, tasks: &Tasks) {
    while let Err(problem) = gateway.ensure_bucket(name).await {
        tracing::warn!("cannot create bucket {name} for its directory, will retry: {problem}");
        if !tasks.pause(RETRY_PAUSE).await {
            return;
        }
    }
}

fn is_hidden(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."))
}

/// The name of the bucket to create for a subdirectory. None if it should not be a bucket, or if it
/// is an existing MinIO bucket, which only an import creates.
fn bucket_of(path: &Path, is_new: bool) -> Result<Option<String>, String> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let shown = path.display();
    let data_dir = dulse_shared::disk::parent(path);
    if OWN.contains(&&*name) || is_hidden(path) {
        return Ok(None);
    }
    if let Err(why) = check_bucket_name(&name) {
        let shown = shown.to_string();
        tracing::warn!("the directory {} does not become a bucket: {why}", shown.escape_debug());
        return Ok(None);
    }
    if is_bind_mount(path) {
        return Err(format!(
            "a volume is mounted at {shown}, but dulse stores all buckets together, outside of \
             it: mount the volume at {}, with any of MinIO's objects in its subdirectory {name}",
            data_dir.display()
        ));
    }
    if data_dir.join(SYSTEM_DIR).join("buckets").join(&*name).exists() {
        return Ok(None);
    }
    let mut has_files = false;
    for entry in Walk::new(path.to_owned()).take(EXAMINED_ENTRIES) {
        match entry {
            Entry::Key(_, Ok(_)) if is_new => {
                return Err(format!(
                    "{shown} has MinIO's objects, but {SYSTEM_DIR} is missing beside it: copy the \
                     original directory with all its hidden entries. If that never had dulse's data, \
                     you can instead start MinIO once on this one"
                ));
            }
            Entry::Key(_, Ok(_)) => return Ok(None),
            Entry::Key(_, Err(_)) | Entry::Stray(_) => has_files = true,
        }
    }
    if has_files {
        tracing::warn!("the files in {shown} are not served: upload them with an S3 client");
    }
    Ok(Some(name.into_owned()))
}
