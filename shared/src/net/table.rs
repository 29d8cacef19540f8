//! The tables of the web pages. The server filters, sorts and paginates them, so that large ones
//! load quickly and work without JavaScript.

use std::cmp::Ordering;

use axum::extract::Query;
use http::Uri;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};

/// The number of rows on a page.
const ROWS: usize = 100;
/// Separates a row's text from its fields, which are words such as `collection=photos`.
pub const FIELDS: char = '\0';

/// A sortable column.
#[derive(Debug)]
pub struct Column<R: 'static> {
    /// The column's heading, which is also its value for the `sort` parameter.
    pub title: &'static str,
    /// Whether the column is numeric. Numeric columns sort in descending order first.
    pub is_number: bool,
    /// Compares two rows in ascending order.
    pub compare: fn(&R, &R) -> Ordering,
}

impl<R> Column<R> {
    pub const fn text(title: &'static str, compare: fn(&R, &R) -> Ordering) -> Self {
        Self { title, is_number: false, compare }
    }

    pub const fn number(title: &'static str, compare: fn(&R, &R) -> Ordering) -> Self {
        Self { title, is_number: true, compare }
    }
}

/// The query parameters of a table.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct TableQuery {
    /// The filter: a row must contain all of these words.
    q: String,
    /// The title of the column to sort by. A leading minus reverses the order.
    sort: String,
    /// The page number, starting at 1.
    page: usize,
}

/// A column header, for the template.
#[derive(Debug)]
pub struct Head {
    pub title: &'static str,
    pub is_number: bool,
    /// The link that sorts by this column, or reverses the order if it is already the sort column.
    pub link: String,
    /// The sort direction, `ascending` or `descending`, if this is the sort column.
    pub sorted: Option<&'static str>,
}

/// One page of a table.
#[derive(Debug)]
pub struct Table<R: 'static> {
    columns: &'static [Column<R>],
    asked: TableQuery,
    /// The number of rows before filtering.
    pub all: usize,
    /// The number of rows that match the filter.
    pub found: usize,
    /// The rows of the current page.
    pub shown: Vec<R>,
}

impl<R> Table<R> {
    /// Applies the query of `uri` to `rows`. The filter searches the string that `text` returns for a row.
    pub fn new(
        mut rows: Vec<R>,
        columns: &'static [Column<R>],
        uri: &Uri,
        text: impl Fn(&R) -> String,
    ) -> Self {
        let mut asked =
            Query::<TableQuery>::try_from_uri(uri).map(|query| query.0).unwrap_or_default();
        let all = rows.len();
        if !asked.q.is_empty() {
            rows.retain(|row| has_words(&text(row), &asked.q));
        }
        if let Some((column, is_reversed)) = order(columns, &asked.sort) {
            rows.sort_by(column.compare);
            if is_reversed != column.is_number {
                rows.reverse();
            }
        }
        let found = rows.len();
        asked.page = asked.page.clamp(1, found.div_ceil(ROWS).max(1));
        let shown = rows.into_iter().skip((asked.page - 1) * ROWS).take(ROWS).collect();
        Self { columns, asked, all, found, shown }
    }

    /// The words of the current filter.
    pub fn words(&self) -> &str {
        &self.asked.q
    }

    /// The `sort` query parameter.
    pub fn sort(&self) -> &str {
        &self.asked.sort
    }

    pub fn heads(&self) -> Vec<Head> {
        let order = order(self.columns, &self.asked.sort);
        let head = |column: &Column<R>| {
            let title = column.title;
            let is_number = column.is_number;
            let is_reversed =
                order.filter(|(by, _)| by.title == title).map(|(_, reversed)| reversed);
            let minus = if is_reversed == Some(false) { "-" } else { "" };
            let descending = |is_reversed| is_reversed != is_number;
            Head {
                title,
                is_number,
                link: self.link(&format!("{minus}{title}"), 1),
                sorted: is_reversed
                    .map(|is| if descending(is) { "descending" } else { "ascending" }),
            }
        };
        self.columns.iter().map(head).collect()
    }

    /// The current page number and the page count, if there are several pages.
    pub fn place(&self) -> Option<(usize, usize)> {
        let pages = self.found.div_ceil(ROWS);
        (pages > 1).then_some((self.asked.page, pages))
    }

    /// The link to the previous page.
    pub fn before(&self) -> Option<String> {
        let page = self.place()?.0 - 1;
        (page > 0).then(|| self.link(&self.asked.sort, page))
    }

    pub fn after(&self) -> Option<String> {
        let (page, pages) = self.place()?;
        (page < pages).then(|| self.link(&self.asked.sort, page + 1))
    }

    fn link(&self, sort: &str, page: usize) -> String {
        let words: String = utf8_percent_encode(&self.asked.q, NON_ALPHANUMERIC).to_string();
        format!("?q={words}&sort={sort}&page={page}")
    }
}

/// The column that `sort` names, and whether its order is reversed.
fn order<'a, R>(columns: &'a [Column<R>], sort: &str) -> Option<(&'a Column<R>, bool)> {
    let column = columns.iter().find(|column| column.title == sort.trim_start_matches('-'))?;
    Some((column, sort.starts_with('-')))
}

/// Whether `text` contains all `words`, ignoring case. A word also matches one of the row's
/// [fields](FIELDS), if it is exactly that.
pub fn has_words(text: &str, words: &str) -> bool {
    let (plain, fields) = text.split_once(FIELDS).unwrap_or((text, ""));
    let plain = plain.to_lowercase();
    let matches = |word: &str| {
        plain.contains(&word.to_lowercase()) || fields.split(' ').any(|field| field == word)
    };
    words.split_whitespace().all(matches)
}

#[cfg(test)]
mod tests {
    use super::*;

    const COLUMNS: [Column<u32>; 2] = [
        Column { title: "Number", is_number: true, compare: u32::cmp },
        Column {
            title: "Word",
            is_number: false,
            compare: |a, b| a.to_string().cmp(&b.to_string()),
        },
    ];

    fn table(query: &str) -> Table<u32> {
        let uri = format!("/ui?{query}").parse().unwrap();
        Table::new((1..=250).collect(), &COLUMNS, &uri, |row| format!("No. {row}"))
    }

    #[test]
    fn links_page_through_all_rows_and_reverse_the_order() {
        let mut shown = table("sort=Number");
        assert_eq!((shown.shown[0], shown.place()), (250, Some((1, 3))));
        let mut seen = shown.shown.clone();
        while let Some(next) = shown.after() {
            shown = table(&next[1..]);
            seen.extend(&shown.shown);
        }
        assert!(seen.into_iter().eq((1..=250).rev()));
        assert_eq!(shown.heads()[0].sorted, Some("descending"));
        let turned = table(&shown.heads()[0].link[1..]);
        assert_eq!((turned.shown[0], turned.heads()[0].sorted), (1, Some("ascending")));
        assert_eq!(table(&shown.heads()[1].link[1..]).shown[..3], [1, 10, 100]);
    }

    #[test]
    fn a_filter_stays_when_the_order_changes() {
        let found = table("q=no.+24&page=7");
        assert_eq!((found.found, found.all, found.place()), (13, 250, None));
        assert_eq!(table(&found.heads()[0].link[1..]).shown[..2], [249, 248]);
        assert_eq!(table("q=%26%3Cb%3E").heads()[0].link, "?q=%26%3Cb%3E&sort=Number&page=1");
    }
}
