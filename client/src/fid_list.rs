//! Reads a list of fids. It has one of two forms, and nothing else in it is taken for a fid:
//!
//! - A list: one fid or file URL to a line.
//! - A table, as a spreadsheet or a database exports it: its first row has a column `fid`.
//!
//! Both skip empty rows, a database's NULL, and lines that begin with `#`. In a table, such a line with a
//! fid is refused, because it may as well be a row whose first cell begins so.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, Read},
    os::fd::AsFd,
    path::Path,
};

use csv::{ByteRecord, ReaderBuilder, Trim};
use dulse_shared::{
    form::excerpt,
    id::{Fid, ParseFidError},
};
use encoding_rs_io::DecodeReaderBytes;
use percent_encoding::percent_decode_str;

use crate::error::ClientError;

/// The maximum number of fids that [`read_fids`] keeps in memory.
const MAX_FIDS: usize = 10_000_000;
/// The maximum length of a list's line, or of a table's first row.
const MAX_LINE_BYTES: usize = 64 << 10;
const COLUMN: &str = "fid";
const DELIMITERS: [u8; 4] = *b",;\t|";

/// What it means that a list lacks a fid.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Nothing is done to a file that the list lacks.
    Selection,
    /// A file that the list lacks may be deleted, so no fid anywhere in it may be passed over.
    Comparison,
}

/// Reads the fids in a file, or for `-` in the standard input.
pub async fn read_fids(path: &Path) -> Result<Vec<Fid>, ClientError> {
    let owned = path.to_owned();
    let read = tokio::task::spawn_blocking(move || {
        let mut fids = Vec::new();
        for_each_fid(open(&owned)?, Purpose::Selection, |fid| {
            fids.push(fid);
            let is_too_long = fids.len() > MAX_FIDS;
            if is_too_long {
                Err(io::Error::other("it has over ten million fids: split it"))
            } else {
                Ok(())
            }
        })?;
        Ok(fids)
    });
    let read = read.await.map_err(io::Error::other).flatten();
    read.map_err(|error| ClientError::Invalid(format!("cannot use {}: {error}", path.display())))
}

pub(crate) fn open(path: &Path) -> io::Result<File> {
    if path == Path::new("-") {
        Ok(io::stdin().as_fd().try_clone_to_owned()?.into())
    } else {
        File::open(path)
    }
}

/// Passes each fid of a list to `visit`, in constant memory. Fails if there is none.
pub(crate) fn for_each_fid(
    source: impl Read,
    purpose: Purpose,
    mut visit: impl FnMut(Fid) -> io::Result<()>,
) -> io::Result<()> {
    let mut has_any = false;
    let mut visit = |fid| {
        has_any = true;
        visit(fid)
    };
    // A byte order mark selects UTF-16. Another encoding can only garble the other columns.
    let mut reader = BufReader::new(DecodeReaderBytes::new(source));
    let mut may_be_heading = true;
    let mut line = Vec::new();
    for number in 1.. {
        if !read_line(&mut reader, &mut line, number)? {
            break;
        }
        let text = String::from_utf8_lossy(&line);
        // A spreadsheet quotes each fid, because it has a comma.
        let entry = text.trim_start_matches('\u{feff}').trim().trim_matches('"');
        if may_be_heading && let Some(table) = Table::of(&line, number, purpose)? {
            table.for_each_fid(reader, &mut visit)?;
            break;
        }
        if is_comment(entry.as_bytes()) {
            if purpose == Purpose::Comparison && mentioned_fids(entry).next().is_some() {
                return Err(refusal(number, &line, COMMENTED_FID));
            }
        } else if may_be_heading && entry.starts_with("sep=") {
            // Excel names its delimiter, which the heading shows too.
        } else if !is_null(entry.trim_matches([',', ';', '\t'])) {
            let is_heading =
                std::mem::take(&mut may_be_heading) && entry.eq_ignore_ascii_case(COLUMN);
            if !is_heading {
                visit(parse_entry(entry).ok_or_else(|| refusal(number, &line, NOT_ONE_FID))?)?;
            }
        }
    }
    if has_any {
        Ok(())
    } else {
        Err(io::Error::other("it lists no fid, so its query has probably failed"))
    }
}

const NOT_ONE_FID: &str = "is not one fid, such as 3,01637037d6: write one to a line with nothing else, or give \
                           a table a first row with the column `fid`";
const COMMENTED_FID: &str = "begins with #, but has a fid: delete the line, or the #";

/// Reads a line that ends in LF, CRLF or CR. Returns `false` at the end of the input.
fn read_line(reader: &mut impl BufRead, line: &mut Vec<u8>, number: u64) -> io::Result<bool> {
    line.clear();
    loop {
        let buffer = reader.fill_buf()?;
        if buffer.is_empty() {
            return Ok(!line.is_empty());
        }
        let end = buffer.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
        let is_return = end.is_some_and(|end| buffer[end] == b'\r');
        let length = end.unwrap_or(buffer.len());
        line.extend_from_slice(&buffer[..length]);
        reader.consume(length + usize::from(end.is_some()));
        if line.len() > MAX_LINE_BYTES {
            return Err(refusal(number, line, "is longer than 64 KiB"));
        }
        if is_return && reader.fill_buf()?.starts_with(b"\n") {
            reader.consume(1);
        }
        if end.is_some() {
            return Ok(true);
        }
    }
}

/// The layout of a table with several columns.
struct Table {
    delimiter: u8,
    columns: usize,
    fid_column: usize,
    heading_number: u64,
    purpose: Purpose,
}

impl Table {
    /// The table that begins with `line`, if that has a column `fid` among others.
    fn of(line: &[u8], number: u64, purpose: Purpose) -> io::Result<Option<Self>> {
        for delimiter in DELIMITERS.into_iter().filter(|delimiter| line.contains(delimiter)) {
            let Some(Ok(names)) = rows(line, delimiter).next() else { continue };
            let is_fid = |at: &usize| names[*at].eq_ignore_ascii_case(COLUMN.as_bytes());
            match Vec::from_iter((0..names.len()).filter(is_fid))[..] {
                [] => {}
                [fid_column] => {
                    let columns = names.len();
                    return Ok(Some(Self {
                        delimiter,
                        columns,
                        fid_column,
                        heading_number: number,
                        purpose,
                    }));
                }
                _ => {
                    return Err(refusal(number, line, "has several columns named `fid`: keep one"));
                }
            }
        }
        Ok(None)
    }

    fn for_each_fid(
        &self,
        rest: impl Read,
        visit: &mut impl FnMut(Fid) -> io::Result<()>,
    ) -> io::Result<()> {
        for row in rows(rest, self.delimiter) {
            let row = row?;
            let fid = self.fid_in(&row).map_err(|why| {
                let number = self.heading_number + row.position().map_or(0, csv::Position::line);
                refusal(number, &Vec::from_iter(&row).join(&self.delimiter), &why)
            })?;
            fid.map_or(Ok(()), &mut *visit)?;
        }
        Ok(())
    }

    fn fid_in(&self, row: &ByteRecord) -> Result<Option<Fid>, String> {
        let cell = String::from_utf8_lossy(row.get(self.fid_column).unwrap_or_default());
        let fid = parse_entry(&cell);
        let is_comment = row.get(0).is_some_and(is_comment);
        if is_comment && fid.is_some() {
            return Err(COMMENTED_FID.to_owned());
        }
        if !is_comment && row.len() != self.columns && !row.as_slice().is_empty() {
            return Err(format!(
                "has {} columns, but the first row has {}: a fid has a comma, so put it in quotes",
                row.len(),
                self.columns
            ));
        }
        if !is_comment && fid.is_none() && !is_null(&cell) {
            return Err(format!("has no fid, such as 3,01637037d6, in the column `{COLUMN}`"));
        }
        let has_other =
            |cell| mentioned_fids(&String::from_utf8_lossy(cell)).any(|other| Some(other) != fid);
        if self.purpose == Purpose::Comparison && row.iter().any(has_other) {
            return Err(format!(
                "has a fid outside the column `{COLUMN}`, whose file would become an orphan: put all fids in \
                 that column, as UNION ALL does"
            ));
        }
        Ok(fid)
    }
}

fn rows(source: impl Read, delimiter: u8) -> impl Iterator<Item = csv::Result<ByteRecord>> {
    let mut builder = ReaderBuilder::new();
    builder.delimiter(delimiter).has_headers(false).flexible(true).trim(Trim::All);
    builder.from_reader(source).into_byte_records()
}

/// A spreadsheet's error, such as `#N/A`, stands for a value that is lost.
fn is_comment(text: &[u8]) -> bool {
    let is_error = |rest: &[u8]| {
        !rest.is_empty() && rest.iter().all(|it| it.is_ascii_uppercase() || b"/0!?".contains(it))
    };
    text.strip_prefix(b"#").is_some_and(|rest| !is_error(rest))
}

fn is_null(text: &str) -> bool {
    ["", "\\N", "NULL"].iter().any(|null| text.eq_ignore_ascii_case(null))
}

fn refusal(number: u64, line: &[u8], why: &str) -> io::Error {
    let is_rule = line.starts_with(b"--") && line.iter().all(|byte| b"-+ ".contains(byte));
    let why = if is_rule {
        "belongs to a printed table: export it with `psql -At`, `psql --csv` or `Export-Csv`"
    } else {
        why
    };
    io::Error::other(format!("line {number} {why}. The line is {:?}", excerpt(line)))
}

/// The fids and file URLs among the words of a text.
fn mentioned_fids(text: &str) -> impl Iterator<Item = Fid> {
    let words =
        text.split(|letter: char| letter.is_whitespace() || "#;|\"'{}[]()<>".contains(letter));
    words.filter_map(|word| parse_fid(word.trim_matches(',')).ok())
}

/// Parses a fid or a file's URL, unless the text may hold more than one.
fn parse_entry(text: &str) -> Option<Fid> {
    text.parse().ok().or_else(|| {
        let fid = parse_fid(text).ok()?;
        let is_single = text.matches("://").count() <= 1 && mentioned_fids(text).eq([fid]);
        is_single.then_some(fid)
    })
}

/// Parses a fid, or any URL that serves its file: `…/3,01637037d6.jpg`, `…/3/01637037d6.jpg` or
/// `…/3/01637037d6/name`, with or without a query.
pub fn parse_fid(text: &str) -> Result<Fid, ParseFidError> {
    let path = text.trim().split(['?', '#']).next().unwrap_or_default();
    let path = percent_decode_str(path).decode_utf8_lossy();
    let segments = Vec::from_iter(path.split('/').filter(|segment| !segment.is_empty()));
    let without_extension = |name: &str| name.split('.').next().unwrap_or_default().to_owned();
    // A comma before the fid may separate two URLs.
    let is_prefix = |segments: &[&str]| !segments.iter().any(|segment| segment.contains(','));
    if let [prefix @ .., volume, needle, _name] = &segments[..]
        && is_prefix(prefix)
        && let Ok(fid) = format!("{volume},{needle}").parse()
    {
        return Ok(fid);
    }
    if let [prefix @ .., volume, needle] = &segments[..]
        && is_prefix(prefix)
        && !needle.contains(',')
        && let Ok(fid) = format!("{volume},{}", without_extension(needle)).parse()
    {
        return Ok(fid);
    }
    match &segments[..] {
        [prefix @ .., name] if is_prefix(prefix) && name.matches(',').count() <= 1 => {
            without_extension(name).parse()
        }
        _ => path.parse(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn both() -> [Fid; 2] {
        ["3,01637037d6", "4,02637037d6"].map(|fid| fid.parse().unwrap())
    }

    fn parse(bytes: &[u8], purpose: Purpose) -> Result<Vec<Fid>, String> {
        let mut fids = Vec::new();
        let read = for_each_fid(bytes, purpose, |fid| {
            fids.push(fid);
            Ok(())
        });
        read.map(|()| fids).map_err(|error| error.to_string())
    }

    #[test]
    fn a_list_of_fids_is_read_as_editors_spreadsheets_and_databases_save_it() {
        for text in [
            "3,01637037d6\n4,02637037d6",
            "3,01637037d6.jpg\r4,02637037d6.jpg\r",
            "\u{feff}3,01637037d6\r\n\r\n 4,02637037d6 \r\n",
            "\"3,01637037d6\"\r\n\"\"\r\n\"http://host:8080/4,02637037d6.jpg\"\r\n",
            "fid\n3,01637037d6\n\"4,02637037d6\"\n",
            "3,01637037d6\n\\N\nNULL\n4,02637037d6\n",
            "FID,name\n\"3,01637037d6\",\"a\ncat\"\n,\n,no file\n\"4,02637037d6\",a dog.jpg\n,\n",
            "Size,Time,fid\r\n512,1767225600,\"3,01637037d6\"\r\n7,1767225600,\"4,02637037d6\"\r\n",
            "sep=;\nfid;name\n3,01637037d6;a\n4,02637037d6;b\n",
            "#,fid\n1,\"3,01637037d6\"\n2,\"4,02637037d6\"\n",
            ";\nname;fid\ncat.jpg;3,01637037d6\ndog.jpg;4,02637037d6\n",
            "fid|url\n3,01637037d6|http://host/3/01637037d6/cat.jpg\n\\N|\n4,02637037d6|\n",
        ] {
            let utf16 =
                "\u{feff}".encode_utf16().chain(text.trim_start_matches('\u{feff}').encode_utf16());
            let utf16: Vec<u8> = utf16.flat_map(u16::to_le_bytes).collect();
            for purpose in [Purpose::Selection, Purpose::Comparison] {
                assert_eq!(parse(text.as_bytes(), purpose).unwrap(), both(), "{text:?}");
                assert_eq!(parse(&utf16, purpose).unwrap(), both(), "{text:?} in UTF-16");
            }
        }
    }

    #[test]
    fn every_url_that_serves_a_file_names_it() {
        for url in [
            "http://10.0.0.2:8080/3,01637037d6.jpg?width=100&height=1,5#top",
            "https://example.com/files/3%2C01637037d6",
            "10.0.0.2:8080/3/01637037d6.tar.gz",
            "/3/01637037d6/",
            "http://host/3/01637037d6/my photo, cropped.jpg?dl=true",
            "http://host/3/01637037d6/4,02637037d6.jpg",
        ] {
            assert_eq!(parse_entry(url), Some(both()[0]), "{url}");
        }
    }

    #[test]
    fn only_a_selection_may_pass_over_a_fid() {
        for (text, cause) in [
            (
                "3,01637037d6\n# 5,03637037d6\n  #http://host/6,04637037d6\n4,02637037d6\n",
                "line 2 begins with #",
            ),
            (
                "# lost today\nname;fid\na;3,01637037d6\n# and 5,03637037d6\nc;4,02637037d6\n",
                "line 4 has a fid outside",
            ),
            (
                "fid\tthumbnail\n3,01637037d6\t5,03637037d6\n4,02637037d6\t\n",
                "line 2 has a fid outside",
            ),
            (
                "fid;more\n3,01637037d6;\n;{\"5,03637037d6\"}\n4,02637037d6;\n",
                "line 3 has a fid outside",
            ),
            (
                "fid;name\n3,01637037d6;\n4,02637037d6;\"open\n5,03637037d6;b\n",
                "line 3 has a fid outside",
            ),
        ] {
            assert_eq!(parse(text.as_bytes(), Purpose::Selection).unwrap(), both(), "{text:?}");
            let error = parse(text.as_bytes(), Purpose::Comparison).unwrap_err();
            assert!(error.contains(cause), "{text:?}: {error}");
        }
    }

    #[test]
    fn a_list_of_fids_is_never_guessed_or_read_in_part() {
        for (text, cause) in [
            ("host/3,01637037d6 host/4,02637037d6", "line 1 is not one fid"),
            ("host/3,01637037d6,host/4,02637037d6", "line 1 is not one fid"),
            ("3,01637037d6.jpg;4,02637037d6.jpg", "line 1 is not one fid"),
            ("3,01637037d6.jpg,4,02637037d6.jpg", "line 1 is not one fid"),
            ("http://a/3,01637037d6?x=1,http://a/4,02637037d6", "line 1 is not one fid"),
            ("3,01637037d6\n// 4,02637037d6\n", "line 2 is not one fid"),
            ("size,time\n512,1767225600\n", "line 1 is not one fid"),
            ("cat.jpg,512,1767225600\n", "line 1 is not one fid"),
            ("3,01637x37d6\n4,02637037d6\n", "The line is \"3,01637x37d6\""),
            ("fid\nfid\n4,02637037d6\n", "line 2 is not one fid"),
            ("fid,name\n3,01637037d6,cat.jpg\n", "line 2 has 3 columns"),
            ("fid,name\n\"3,01637037d6\",cat.jpg\nnone,dog.jpg\n", "line 3 has no fid"),
            ("name;fid\n#1.jpg;3,01637037d6\n", "line 2 begins with #"),
            ("fid;fid\n3,01637037d6;4,02637037d6\n", "several columns"),
            ("fid;name\n3,01637037d6;a\n#N/A;b\n", "line 3 has no fid"),
            ("3,01637037d6\n#REF!\n", "line 2 is not one fid"),
            (" id | fid\n----+-----\n", "line 2 belongs to a printed table"),
            ("\n", "lists no fid"),
            ("fid\n", "lists no fid"),
        ] {
            let error = parse(text.as_bytes(), Purpose::Selection).unwrap_err();
            assert!(error.contains(cause), "{text:?}: {error}");
        }
    }
}
