//! Reads a file of fids. It has one of two forms, and nothing else in it is taken for a fid:
//!
//! - A list: one fid or file URL to a line.
//! - A table, as a spreadsheet or a database exports it: its first row has a column `fid`.
//!
//! Both skip empty rows, and lines that begin with `#`. In a table, such a line with a fid is refused,
//! because it may as well be a row whose first cell begins so.

use std::{fs::File, io::Read, path::Path};

use csv::{ReaderBuilder, StringRecord, Trim};
use dulse_cli_roles::flags::parse_fid;
use dulse_shared::id::Fid;

/// The maximum size of a file of fids, which is read whole. Two million fids fit.
const MAX_LIST_BYTES: u64 = 64 << 20;
const COLUMN: &str = "fid";
const DELIMITERS: [u8; 3] = *b",;\t";

pub(super) fn read_fids(path: &Path) -> Result<Vec<Fid>, String> {
    let mut bytes = Vec::new();
    let read =
        File::open(path).and_then(|file| file.take(MAX_LIST_BYTES + 1).read_to_end(&mut bytes));
    if read.map_err(|error| error.to_string())? as u64 > MAX_LIST_BYTES {
        return Err("it exceeds 64 MiB: split it".to_owned());
    }
    parse_fids(&bytes)
}

fn parse_fids(bytes: &[u8]) -> Result<Vec<Fid>, String> {
    // Another encoding can only garble the other columns, because a fid is ASCII.
    let (text, ..) = encoding_rs::UTF_8.decode(bytes);
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let table = DELIMITERS.into_iter().find_map(|delimiter| parse_table(&text, delimiter));
    let fids = table.unwrap_or_else(|| parse_list(&text))?;
    if fids.is_empty() { Err("it lists no fid".to_owned()) } else { Ok(fids) }
}

fn parse_list(text: &str) -> Result<Vec<Fid>, String> {
    // A spreadsheet quotes each fid, because it has a comma.
    let lines = text.lines().map(|line| line.trim().trim_matches('"')).zip(1..);
    let entries = lines.filter(|(line, _)| !line.is_empty() && !line.starts_with('#'));
    let parse = |(line, number): (&str, u64)| {
        parse_entry(line).ok_or_else(|| {
            format!(
                "line {number} is not one fid, such as 3,01637037d6: write one to a line with nothing else, \
                 or give \
                 a table a first row with the column `{COLUMN}`"
            )
        })
    };
    entries.map(parse).collect()
}

/// The fids of a table. `None` if its first row has no such column with this delimiter.
fn parse_table(text: &str, delimiter: u8) -> Option<Result<Vec<Fid>, String>> {
    let mut builder = ReaderBuilder::new();
    builder.delimiter(delimiter).has_headers(false).flexible(true).trim(Trim::All);
    let rows = builder.from_reader(text.as_bytes()).into_records();
    let mut rows = rows.filter(|row| !row.as_ref().is_ok_and(|row| row.iter().all(str::is_empty)));
    let names_column = |row: &StringRecord| row.iter().any(|it| it.eq_ignore_ascii_case(COLUMN));
    let header =
        rows.by_ref().map_while(Result::ok).find(|row| names_column(row) || !is_comment(row))?;
    let mut columns = (0..header.len()).filter(|at| header[*at].eq_ignore_ascii_case(COLUMN));
    let column = columns.next()?;
    if columns.next().is_some() {
        return Some(Err(format!("several columns are named `{COLUMN}`: keep one")));
    }
    if header.len() == 1 {
        // Such a table is a list with a heading, whose fids need no quotes.
        let is_heading = |line: &str| line.trim().trim_matches('"').eq_ignore_ascii_case(COLUMN);
        let heading = text.lines().position(is_heading)?;
        let lines = text.lines().enumerate().map(|(at, line)| if at > heading { line } else { "" });
        return Some(parse_list(&lines.collect::<Vec<_>>().join("\n")));
    }
    let parse = |row: csv::Result<StringRecord>| {
        let row = row.map_err(|error| error.to_string())?;
        let number = row.position().map_or(0, csv::Position::line);
        if is_comment(&row) && row.get(column).and_then(parse_entry).is_some() {
            return Err(format!(
                "line {number} begins with #, but has a fid: delete the line, or the # to restore it"
            ));
        }
        if is_comment(&row) {
            return Ok(None);
        }
        if row.len() != header.len() {
            return Err(format!(
                "line {number} has {} columns, but the first row has {}: a fid has a comma, so put \
                 it in quotes",
                row.len(),
                header.len()
            ));
        }
        parse_entry(&row[column]).map(Some).ok_or_else(|| {
            format!("line {number} has no fid, such as 3,01637037d6, in the column `{COLUMN}`")
        })
    };
    Some(rows.map(parse).filter_map(Result::transpose).collect())
}

fn is_comment(row: &StringRecord) -> bool {
    row.get(0).is_some_and(|first| first.starts_with('#'))
}

/// Parses a fid or a file's URL, unless the text may hold more than one.
pub(crate) fn parse_entry(text: &str) -> Option<Fid> {
    let is_single = text.matches(',').count() == 1 && !text.contains(char::is_whitespace);
    if is_single { parse_fid(text).ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn both() -> [Fid; 2] {
        ["3,01637037d6", "4,02637037d6"].map(|fid| fid.parse().unwrap())
    }

    #[test]
    fn a_list_of_fids_is_read_as_editors_and_spreadsheets_save_it() {
        for text in [
            "3,01637037d6\n4,02637037d6",
            "3,01637037d6.jpg\r4,02637037d6.jpg\r",
            "\u{feff}3,01637037d6\r\n\r\n 4,02637037d6 \r\n",
            "\"3,01637037d6\"\r\n\"\"\r\n\"http://host:8080/4,02637037d6.jpg\"\r\n",
            "fid\n3,01637037d6\n\"4,02637037d6\"\n",
            "FID,name\n\"3,01637037d6\",\"a\ncat\"\n,\n\"4,02637037d6\",a dog.jpg\n,\n",
            "Size,Time,fid\r\n512,1767225600,\"3,01637037d6\"\r\n7,1767225600,\"4,02637037d6\"\r\n",
            "#,fid\n1,\"3,01637037d6\"\n2,\"4,02637037d6\"\n",
            ";\nname;fid\ncat.jpg;3,01637037d6\ndog.jpg;4,02637037d6\n",
            "fid\tnote\n3,01637037d6\treplaces 5,03637037d6\n4,02637037d6\t\n",
        ] {
            assert_eq!(parse_fids(text.as_bytes()).unwrap(), both(), "{text:?}");
            let utf16 =
                "\u{feff}".encode_utf16().chain(text.trim_start_matches('\u{feff}').encode_utf16());
            let utf16: Vec<u8> = utf16.flat_map(u16::to_le_bytes).collect();
            assert_eq!(parse_fids(&utf16).unwrap(), both(), "{text:?} in UTF-16");
        }
    }

    #[test]
    fn a_fid_that_is_commented_out_is_not_restored() {
        for text in [
            "3,01637037d6\n# 5,03637037d6\n  #http://host/6,04637037d6\n4,02637037d6\n",
            "# lost today\nname;fid\na;3,01637037d6\n# and yesterday\nc;4,02637037d6\n",
        ] {
            assert_eq!(parse_fids(text.as_bytes()).unwrap(), both(), "{text:?}");
        }
    }

    #[test]
    fn a_list_of_fids_is_never_guessed_or_read_in_part() {
        for (text, cause) in [
            ("host/3,01637037d6 host/4,02637037d6", "line 1 is not one fid"),
            ("3,01637037d6.jpg;4,02637037d6.jpg", "line 1 is not one fid"),
            ("3,01637037d6\n// 4,02637037d6\n", "line 2 is not one fid"),
            ("size,time\n512,1767225600\n", "line 1 is not one fid"),
            ("cat.jpg,512,1767225600\n", "line 1 is not one fid"),
            ("3,01637x37d6\n4,02637037d6\n", "line 1 is not one fid"),
            ("fid\nfid\n4,02637037d6\n", "line 2 is not one fid"),
            ("fid,name\n3,01637037d6,cat.jpg\n", "line 2 has 3 columns"),
            ("fid,name\n\"3,01637037d6\",cat.jpg\n,dog.jpg\n", "line 3 has no fid"),
            ("name;fid\n#1.jpg;3,01637037d6\n", "line 2 begins with #"),
            ("fid;fid\n3,01637037d6;4,02637037d6\n", "several columns"),
            ("\n", "lists no fid"),
            ("fid\n", "lists no fid"),
        ] {
            let error = parse_fids(text.as_bytes()).unwrap_err();
            assert!(error.contains(cause), "{text:?}: {error}");
        }
    }
}
