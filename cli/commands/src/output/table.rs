//! Tables on a terminal.

use std::fmt::Write;

use dulse_shared::terminal::escaped;

/// Appends a table with aligned columns to `text`. A table without rows is omitted.
pub fn add_table<const N: usize>(text: &mut String, head: [&str; N], rows: Vec<[String; N]>) {
    add_rows(text, &head, rows.into_iter().map(Vec::from).collect());
}

/// Like [`add_table`], and omits the columns that are empty in every row.
pub(crate) fn add_sparse_table<const N: usize>(
    text: &mut String,
    head: [&str; N],
    rows: &[[String; N]],
) {
    let used: Vec<usize> =
        (0..N).filter(|at| rows.iter().any(|row| !row[*at].is_empty())).collect();
    let cells = |row: &[String; N]| used.iter().map(|at| row[*at].clone()).collect();
    add_rows(
        text,
        &Vec::from_iter(used.iter().map(|at| head[*at])),
        rows.iter().map(cells).collect(),
    );
}

fn add_rows(text: &mut String, head: &[&str], mut rows: Vec<Vec<String>>) {
    if rows.is_empty() {
        return;
    }
    for cell in rows.iter_mut().flatten() {
        let shown = escaped(&cell).to_string();
        *cell = shown;
    }
    rows.insert(0, head.iter().map(|title| (*title).to_owned()).collect());
    let width = |column: usize| {
        let cells = rows.iter().filter_map(|row| row.get(column));
        cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..head.len()).map(width).collect();
    text.push('\n');
    for row in &rows {
        let cells = row.iter().zip(&widths);
        let line: Vec<String> = cells.map(|(cell, width)| format!("{cell:<width$}")).collect();
        // Writing into a String cannot fail.
        let _ = writeln!(text, "{}", line.join("  ").trim_end());
    }
}
