//! A Markdown page whose generated tables are replaced, while its prose stays as it is.

use std::{
    fs,
    path::{Path, PathBuf},
};

const REWRITE: &str = "cargo test --workspace --test it -- --ignored rewrite_reference_tables";

pub(super) struct Page {
    path: PathBuf,
    stored: String,
    generated: String,
}

impl Page {
    /// Reads the page at `path`, which is relative to the repository's root.
    pub(super) fn read(path: &str) -> Self {
        let stored = repository_file(path);
        Self { path: in_repository(path), generated: stored.clone(), stored }
    }

    /// Replaces the first table of the section `heading`.
    pub(super) fn set_table(&mut self, heading: &str, columns: &[&str], rows: &[Vec<String>]) {
        let path = self.path.display();
        let text = &self.generated;
        let section = text.find(&format!("\n## {heading}\n"));
        let section = section.unwrap_or_else(|| panic!("{path} needs the section {heading}"));
        let body = text[section + 1..].split("\n## ").next().unwrap();
        let table = body.find("\n|").unwrap_or_else(|| panic!("{path} needs a table in {heading}"));
        let start = section + 1 + table + 1;
        let lines = text[start..].split_inclusive('\n').take_while(|line| line.starts_with('|'));
        let end = start + lines.map(str::len).sum::<usize>();

        let mut table = render_row(columns);
        table.extend(["|---".repeat(columns.len()), "|\n".to_owned()]);
        table.extend(rows.iter().map(|cells| render_row(cells)));
        self.generated.replace_range(start..end, &table);
    }

    pub(super) fn assert_current(&self) {
        let only_in = |text: &str, other: &str| -> Vec<String> {
            let lines = text.lines().filter(|line| other.lines().all(|it| it != *line));
            lines.map(str::to_owned).collect()
        };
        assert!(
            self.stored == self.generated,
            "{} is out of date: run `{REWRITE}`\nIt lacks: {:#?}\nIt should not have: {:#?}",
            self.path.display(),
            only_in(&self.generated, &self.stored),
            only_in(&self.stored, &self.generated),
        );
    }

    pub(super) fn write(&self) {
        fs::write(&self.path, &self.generated).unwrap();
    }
}

fn in_repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

pub(super) fn repository_file(path: &str) -> String {
    fs::read_to_string(in_repository(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

fn render_row(cells: &[impl AsRef<str>]) -> String {
    let cells = cells.iter().map(|cell| match cell.as_ref() {
        "" => " |".to_owned(),
        text => format!(" {} |", text.replace('|', r"\|")),
    });
    format!("|{}\n", cells.collect::<String>())
}

/// Converts a help text to Markdown, by formatting its flags, paths and variables as code.
pub(super) fn markdown(help: &str) -> String {
    let format_word = |word: &str| {
        let name = word.trim_end_matches([',', ';', '.']);
        let is_code =
            name.starts_with("--") || name.starts_with(['/', '~', '{']) || name.contains('_');
        if is_code { format!("`{name}`{}", &word[name.len()..]) } else { word.to_owned() }
    };
    // Every second part is between backticks, and so is code already.
    let parts = help.trim_end_matches('.').split('`').enumerate().map(|(index, part)| {
        if index % 2 == 1 {
            return part.to_owned();
        }
        part.split(' ').map(format_word).collect::<Vec<_>>().join(" ")
    });
    parts.collect::<Vec<_>>().join("`")
}
