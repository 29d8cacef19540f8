//! Layers behave as one map.

use std::{collections::BTreeMap, fs, sync::Arc};

use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::Layers;
use crate::directory::{BackupDir, names::LayerKind};

fn empty() -> (tempfile::TempDir, Layers) {
    let temporary = tempfile::tempdir().unwrap();
    let dir = Arc::new(BackupDir::open(temporary.path()).unwrap());
    fs::create_dir(dir.staging()).unwrap();
    let layers = Layers::open(&dir, LayerKind::Catalog, temporary.path(), &[]).unwrap();
    (temporary, layers)
}

#[test]
fn lookups_and_ranges_have_the_newest_rows_in_few_files() {
    let (_dir, mut layers) = empty();
    let mut model = BTreeMap::new();
    let random = &mut StdRng::seed_from_u64(1);
    let mut most_files = 0;
    let key = |random: &mut StdRng| format!("o\0\"é\n{}", random.random_range(0..600));
    for step in 0..60 {
        let mut changes = BTreeMap::new();
        for _ in 0..if step == 0 { 400 } else { random.random_range(0..20) } {
            let length = if random.random_bool(0.02) { 2_000 } else { random.random_range(0..40) };
            let value = random.random_bool(0.7).then(|| Arc::from(step.to_string().repeat(length)));
            changes.insert(key(random), value);
        }
        layers.push(&mut changes.clone().into_iter().map(Ok)).unwrap();
        model.extend(changes);
        let live = || model.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?)));
        let mut keys: Vec<String> = (0..=step).map(|_| key(random)).collect();
        let from = keys[0].clone();
        keys.sort();
        keys.dedup();
        let found = layers.get(keys.iter().map(String::as_str).collect()).unwrap();
        assert_eq!(found, live().filter(|(key, _)| keys.contains(key)).collect());
        let range = layers.rows_from(&from).unwrap().map(Result::unwrap);
        assert!(range.eq(live().filter(|(key, _)| *key >= from)), "step {step}");
        most_files = most_files.max(layers.files.len());
    }
    assert!((3..=7).contains(&most_files), "{most_files}");
    layers.compact().unwrap();
    let lines = fs::read_to_string(&layers.files[0].0).unwrap().lines().count();
    assert_eq!((layers.files.len(), lines), (1, model.values().flatten().count()));
}

#[test]
fn a_merge_gives_no_new_checksum_to_a_damaged_file() {
    let (_dir, mut layers) = empty();
    let line = |key: &str| [Ok((key.to_owned(), Some("1".into())))].into_iter();
    layers.push(&mut line("a")).unwrap();
    fs::write(&layers.files[0].0, "[\"a\",\"2\"]\n").unwrap();
    assert!(layers.push(&mut line("b")).unwrap_err().to_string().contains("checksum mismatch"));
}
