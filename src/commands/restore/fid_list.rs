//! Reads a file of fids: a list, or a table that a spreadsheet or a database has exported.

use std::{fs::File, io::Read, path::Path};

use dulse_shared::id::Fid;

use crate::flags::parse_fid;

/// The maximum size of a file of fids, which is read whole. Two million fids fit.
const MAX_LIST_BYTES: u64 = 64 << 20;
/// The number of hex digits of a cookie. A first line with so many is no header, but a mistyped fid.
const COOKIE_DIGITS: usize = 8;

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
    let text = str::from_utf8(bytes).map_err(|_| "it is not UTF-8 text: save it as that")?;
    let lines = text.trim_start_matches('\u{feff}').lines().zip(1..);
    let mut fids = Vec::new();
    for (index, (line, number)) in lines.filter(|(line, _)| !line.trim().is_empty()).enumerate() {
        match fids_in(line)[..] {
            [fid] => fids.push(fid),
            [] if index == 0 && is_header(line) => {}
            [] => return Err(format!("line {number} has no fid, such as 3,01637037d6")),
            _ => {
                return Err(format!(
                    "line {number} has several fids: write one to a line, in quotes if commas \
                     separate the columns"
                ));
            }
        }
    }
    if fids.is_empty() { Err("it lists no fid".to_owned()) } else { Ok(fids) }
}

/// The distinct fids in a line, alone or in URLs. Two columns of decimal numbers may happen to look
/// like a fid, so they do not count beside a fid in a table that quotes its fids.
fn fids_in(line: &str) -> Vec<Fid> {
    let mut fids = Vec::new();
    let mut numbers = Vec::new();
    for field in line.split(|it: char| it.is_whitespace() || "\";|".contains(it)) {
        let columns: Vec<&str> = field.split(',').collect();
        for pair in columns.windows(2) {
            let is_decimal = pair.concat().bytes().all(|byte| byte.is_ascii_digit());
            let is_doubtful = is_decimal && columns.len() > 2 && line.contains('"');
            let found = if is_doubtful { &mut numbers } else { &mut fids };
            found.extend(parse_fid(&pair.join(",")));
        }
    }
    if fids.is_empty() {
        fids = numbers;
    }
    fids.dedup();
    fids
}

fn is_header(line: &str) -> bool {
    !line.trim_start_matches(['"', ' ']).starts_with(|it: char| it.is_ascii_digit())
        && !line.contains('/')
        && line.split(|it: char| !it.is_ascii_hexdigit()).all(|run| run.len() < COOKIE_DIGITS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_fids_is_read_as_editors_and_spreadsheets_save_it() {
        let fids = ["3,01637037d6", "4,02637037d6"].map(|fid| fid.parse().unwrap());
        for text in [
            "3,01637037d6\n4,02637037d6",
            "\u{feff}3,01637037d6\r\n\r\n 4,02637037d6 \r\n",
            "\"3,01637037d6\"\r\n\"http://host:8080/4,02637037d6.jpg\"\r\n",
            "fid\n3,01637037d6\n4,02637037d6\n",
            "fid,name\n3,01637037d6,cat.jpg\n4,02637037d6,a dog.jpg\n",
            "Size,Time,File id\r\n512,1767225600,\"3,01637037d6\"\r\n7,1767225600,\"4,02637037d6\"\r\n",
            "name;fid\ncat.jpg;3,01637037d6\ndog.jpg;4,02637037d6\n",
            "3,01637037d6\thttp://host/3,01637037d6\n4,02637037d6\tdog.jpg\n",
        ] {
            assert_eq!(parse_fids(text.as_bytes()).unwrap(), fids, "{text:?}");
        }
    }

    #[test]
    fn a_list_of_fids_is_never_read_in_part() {
        for text in [
            &b"host/3,01637037d6 host/4,02637037d6"[..],
            b"3,01637037d6.jpg;4,02637037d6.jpg",
            b"3,01637037d6.jpg\r4,02637037d6.jpg\r",
            b"\xff\xfe3\0,\0",
            b"\n",
            b"fid\n",
            b"3,01637x37d6\n4,02637037d6\n",
            b"3.01637037d6\n4,02637037d6\n",
            b"fid\nfid\n4,02637037d6\n",
            b"fid,name\n3,01637037d6,cat.jpg\n,dog.jpg\n",
            b"3,01637037d6,4,02637037d6\n",
            b"3,01637037d6\t\"4,02637037d6\"\n",
            b"3,01637037d6,\"4,02637037d6\"\n",
            b"fid,note\n3,01637037d6,replaced by 4,02637037d6\n",
        ] {
            assert!(parse_fids(text).is_err(), "{text:?}");
        }
    }
}
