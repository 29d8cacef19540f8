//! The checks that every back end has to pass. They panic on a violation of the contract.

mod two_clients;

use dulse_shared::wire::{Commit, Fold, Item, Problem, Row, Scan};
use futures_util::{
    TryStreamExt,
    future::{try_join, try_join_all},
};

pub use self::two_clients::two_client_checks;
use crate::contract::{
    Catalog,
    CommitOutcome::{Committed, Conflict},
};

type Checked = Result<(), Problem>;

/// Runs all checks on an empty catalog that nobody else uses, and leaves it empty.
pub async fn check(catalog: &dyn Catalog) -> Checked {
    writes_apply_in_order(catalog).await?;
    a_failed_condition_changes_nothing(catalog).await?;
    revisions_never_repeat(catalog).await?;
    scans_page_in_byte_order(catalog).await?;
    scans_fold_prefixes_and_cut_values(catalog).await?;
    one_of_competing_commits_wins(catalog).await?;
    writes_to_a_counter_add_up(catalog).await?;
    no_reader_sees_part_of_a_commit(catalog).await?;
    an_export_is_one_state(catalog).await?;
    reset(catalog, &[]).await
}

async fn writes_apply_in_order(catalog: &dyn Catalog) -> Checked {
    let text = "\"quoted\"\n\0\u{10ffff}";
    let rows =
        [("a", Some("1")), ("a", Some(text)), ("b", Some("1")), ("b", None), ("c", Some(""))];
    write(catalog, &rows).await?;
    let rows = catalog.get(&["c", "b", "a", "c"].map(String::from)).await?;
    let values: Vec<_> = rows.iter().map(|row| row.as_ref().map(|row| &*row.value)).collect();
    assert_eq!(values, [Some(""), None, Some(text), Some("")]);
    assert_eq!(catalog.get(&[]).await?, []);
    Ok(())
}

async fn a_failed_condition_changes_nothing(catalog: &dyn Catalog) -> Checked {
    reset(catalog, &["m"]).await?;
    let current = revision(catalog, "m").await?;
    let conditions = [
        (("m", current), ("a", "m"), true),
        (("absent", 0), ("m\0", "n"), true),
        (("m", current), ("n", "a"), true),
        (("m", current), ("m", "m\0"), false),
        (("m", current + 1), ("a", "b"), false),
        (("m", 0), ("a", "b"), false),
        (("absent", current), ("a", "b"), false),
    ];
    for ((key, expected), (from, to), holds) in conditions {
        let expect = vec![(key.to_owned(), expected)];
        let expect_none = vec![(from.to_owned(), to.to_owned())];
        let mut commit = Commit { expect, expect_none, rows: Vec::new() };
        let outcome = if holds { Committed } else { Conflict };
        assert_eq!(catalog.commit(&commit).await?, outcome, "{commit:?}");
        commit.rows = writing(&[("z", Some("1"))]).rows;
        let before = revision(catalog, "z").await?;
        assert_eq!(catalog.commit(&commit).await?, outcome, "{commit:?}");
        assert_eq!(revision(catalog, "z").await? != before, holds, "{commit:?}");
    }
    Ok(())
}

async fn writes_to_a_counter_add_up(catalog: &dyn Catalog) -> Checked {
    let value = async || {
        let row = catalog.get(&["+n".to_owned()]).await?.pop().flatten();
        Ok::<_, Problem>(row.map(|row| row.value.to_string()))
    };
    try_join_all((0..20).map(|_| write(catalog, &[("+n", Some("1 -2"))]))).await?;
    assert_eq!(value().await?.as_deref(), Some("20 -40"));
    let before = revision(catalog, "+n").await?;
    write(catalog, &[("+n", Some("1")), ("+n", Some("1 0 5"))]).await?;
    assert_eq!(value().await?.as_deref(), Some("22 -40 5"));
    let stale = Commit { expect: vec![("+n".to_owned(), before)], ..writing(&[("+n", Some("1"))]) };
    assert_eq!(catalog.commit(&stale).await?, Conflict);
    write(catalog, &[("+n", None), ("+n", Some("7"))]).await?;
    assert_eq!(value().await?.as_deref(), Some("7"));
    write(catalog, &[("+n", None)]).await?;
    assert_eq!(value().await?, None);
    Ok(())
}

async fn revisions_never_repeat(catalog: &dyn Catalog) -> Checked {
    let mut seen = vec![0];
    for round in 0..6 {
        write(catalog, &[("r", Some("same"))]).await?;
        let revision = revision(catalog, "r").await?;
        assert!(!seen.contains(&revision), "revision {revision} repeats");
        seen.push(revision);
        if round % 2 == 0 {
            write(catalog, &[("r", None)]).await?;
        }
    }
    Ok(())
}

async fn scans_page_in_byte_order(catalog: &dyn Catalog) -> Checked {
    let keys = ["A", "B", "a", "a\0", "a\0b", "a/", "b", "é", "\u{ffff}", "\u{10000}"];
    reset(catalog, &keys).await?;
    for limit in [1, 3, 100] {
        let scan = Scan { from: keys[1].into(), to: keys[9].into(), limit, ..Scan::default() };
        assert_eq!(names(&scan_all(catalog, scan).await?), keys[1..9]);
    }
    let reversed = Scan { from: "b".into(), to: "a".into(), limit: 9, ..Scan::default() };
    assert_eq!(scan_all(catalog, reversed).await?, []);
    Ok(())
}

async fn scans_fold_prefixes_and_cut_values(catalog: &dyn Catalog) -> Checked {
    reset(catalog, &["p/a", "p/b/1", "p/b/2", "p/c\0/1", "p/d/1"]).await?;
    for (limit, only_heads, value) in [(1, true, "head"), (100, false, "head\ntail")] {
        let fold = Some(Fold { behind: 2, delimiter: "/".into() });
        let scan = Scan { from: "p/".into(), to: "q".into(), limit, fold, only_heads };
        let items = scan_all(catalog, scan).await?;
        assert_eq!(names(&items), ["p/a", "p/b/", "p/c\0/1", "p/d/"]);
        assert!(matches!(&items[0], Item::Row(_, row) if &*row.value == value), "{items:?}");
    }
    Ok(())
}

async fn one_of_competing_commits_wins(catalog: &dyn Catalog) -> Checked {
    reset(catalog, &[]).await?;
    let by_key = Commit { expect: vec![("k".into(), 0)], ..writing(&[("k", Some(""))]) };
    let by_range =
        Commit { expect_none: vec![("r".into(), "s".into())], ..writing(&[("r1", Some(""))]) };
    for commit in [by_key, by_range] {
        let mut outcomes = try_join_all((0..16).map(|_| catalog.commit(&commit))).await?;
        outcomes.retain(|outcome| *outcome != Conflict);
        assert_eq!(outcomes, [Committed]);
    }
    Ok(())
}

async fn no_reader_sees_part_of_a_commit(catalog: &dyn Catalog) -> Checked {
    let keys: Vec<String> = (0..50).map(|n| format!("whole/{n}")).collect();
    let writer = async |id: usize| {
        for round in 0..5 {
            let value = format!("{id}.{round}");
            let rows: Vec<_> = keys.iter().map(|key| (&**key, Some(&*value))).collect();
            write(catalog, &rows).await?;
        }
        Checked::Ok(())
    };
    let reader = async {
        for _ in 0..40 {
            let mut values: Vec<_> =
                catalog.get(&keys).await?.into_iter().map(|row| row.map(|row| row.value)).collect();
            values.dedup();
            assert_eq!(values.len(), 1, "{values:?}");
        }
        Ok(())
    };
    try_join(try_join_all((0..4).map(writer)), reader).await.map(drop)
}

async fn an_export_is_one_state(catalog: &dyn Catalog) -> Checked {
    reset(catalog, &[]).await?;
    // Write more data than a back end is likely to buffer.
    let keys = (10..30).map(|n| n.to_string()).collect::<Vec<_>>();
    let value = "v".repeat(50_000);
    for key in &keys {
        write(catalog, &[(key, Some(&value))]).await?;
    }
    let before: Vec<Row> = catalog.get(&keys).await?.into_iter().flatten().collect();
    let export = catalog.export().await?;
    write(catalog, &[("10", None), ("28", Some("new")), ("29", None), ("30", Some("new"))]).await?;
    let exported: Vec<_> = export.map_ok(|(key, row)| (key.to_string(), row)).try_collect().await?;
    assert!(exported.into_iter().eq(keys.into_iter().zip(before)), "the export differs");
    Ok(())
}

fn writing(rows: &[(&str, Option<&str>)]) -> Commit {
    let rows = rows.iter().map(|(key, value)| ((*key).to_owned(), value.map(Into::into)));
    Commit { rows: rows.collect(), ..Commit::default() }
}

async fn write(catalog: &dyn Catalog, rows: &[(&str, Option<&str>)]) -> Checked {
    assert_eq!(catalog.commit(&writing(rows)).await?, Committed);
    Ok(())
}

/// Replaces the catalog's contents with exactly these keys, each with a two-line value.
async fn reset(catalog: &dyn Catalog, keys: &[&str]) -> Checked {
    let old: Vec<_> = catalog.export().await?.try_collect().await?;
    let new = keys.iter().map(|key| (*key, Some("head\ntail")));
    write(catalog, &old.iter().map(|(key, _)| (&**key, None)).chain(new).collect::<Vec<_>>()).await
}

async fn revision(catalog: &dyn Catalog, key: &str) -> Result<u64, Problem> {
    Ok(catalog.get(&[key.to_owned()]).await?.pop().flatten().map_or(0, |row| row.revision))
}

async fn scan_all(catalog: &dyn Catalog, mut scan: Scan) -> Result<Vec<Item>, Problem> {
    let mut items = Vec::new();
    loop {
        let page = catalog.scan(&scan).await?;
        assert!(page.items.len() <= scan.limit, "a page exceeds its limit");
        items.extend(page.items);
        let Some(next) = page.next else { return Ok(items) };
        assert!(next > scan.from, "a scan makes no progress");
        scan.from = next;
    }
}

fn names(items: &[Item]) -> Vec<&str> {
    let names = items.iter().map(|item| match item {
        Item::Row(key, _) => &**key,
        Item::Prefix(prefix) => prefix,
    });
    names.collect()
}
