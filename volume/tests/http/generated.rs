//! Random forms and chunk manifests, each with the file that its sender means.
//!
//! Valid ones use the spellings of real clients and must be accepted. The others may be refused.

use proptest::{collection::vec, option::weighted, prelude::*, sample::select};

pub(crate) const BOUNDARY: &str = "XX";

/// Up to `most` of these pieces.
pub(crate) fn concatenated(
    pieces: &'static [&'static [u8]],
    most: usize,
) -> impl Strategy<Value = Vec<u8>> {
    vec(select(pieces), 0..=most).prop_map(|pieces| pieces.concat())
}

/// Near misses of a boundary, and bytes that are not UTF-8.
const DATA: &[&[u8]] =
    &[b"\r", b"\n", b"\r\n", b"\r\n\r\n", b"-", b"--", b"\r\n--Xy", b"a", b"\xff\0", b"A: b"];
const COLLISIONS: &[&[u8]] = &[b"\r\n--XX--", b"\r\n--XX--\r\n", b"\n--XXy", b"\n--XX\r\n"];
const FILE_HEADERS: &[&[u8]] = &[
    b"Content-Disposition: form-data; name=\"f\"; filename=\"a.txt\"",
    b"Content-Disposition: form-data; name=\"f\"; filename=\"\xd6\xd0\xce\xc4.txt\"",
    b"Content-Disposition: form-data; name=\"f\"; filename=\"\x95\\\"",
    b"Content-Disposition: form-data; name=\"caf\xe9\"; filename=\"caf\xe9\"",
    b"content-disposition:form-data;NAME=f;FileName=a",
    b"Content-Disposition: form-data; name=\"ttl\" filename=\"C:\\a \"b\".txt\"",
    b"Content-Disposition: form-data; name=f; filename*=UTF-8''%C3%BC",
    b"Content-Disposition: form-data; name=f; filename*0=a; filename*1=b",
    b"Content-Disposition: form-data; name=f;\n\tfilename=a",
    b"Content-Transfer-Encoding: BINARY\nContent-Disposition: form-data; filename=a",
];
const UNNAMED_FILE_HEADERS: &[&[u8]] = &[
    b"Content-Disposition: form-data; name=f; filename=\"\"",
    b"Content-Disposition: form-data; name=file",
    b"Content-Disposition: form-data; name=f\nContent-Type: application/octet-stream",
];
const DOUBTFUL_FILE_HEADERS: &[&[u8]] = &[
    b"",
    b"Content-Disposition: form-data; name=f",
    b"Content-Disposition: form-data; name=f; filename*=a",
    b"Content-Disposition form-data; filename=a",
];
const FIELD_HEADERS: &[&[u8]] = &[
    b"Content-Disposition: form-data; name=\"owner\"",
    b"Content-Disposition: form-data; name=\"filename\"",
    b"Content-Disposition: form-data; name=\"a; filename=b\"",
    b"Content-Type: application/json\nContent-Disposition: form-data; name=meta",
];

#[derive(Clone, Debug)]
pub(crate) struct Form {
    pub(crate) body: Vec<u8>,
    pub(crate) file: Vec<u8>,
    pub(crate) is_valid: bool,
}

impl Form {
    pub(crate) fn arbitrary() -> impl Strategy<Value = Self> {
        let fields = || vec((select(FIELD_HEADERS), concatenated(DATA, 3)), 0..3);
        let file = (select([FILE_HEADERS, UNNAMED_FILE_HEADERS].concat()), concatenated(DATA, 12));
        let flaws =
            (weighted(0.1, select(DOUBTFUL_FILE_HEADERS)), weighted(0.1, select(COLLISIONS)));
        let frame = (select(&["", "\u{feff}", "preamble\r\n"]), select(&["\r\n", "\n"]));
        (fields(), file, fields(), flaws, frame).prop_map(
            |(before, (headers, mut file), after, (doubtful, collision), (preamble, end))| {
                if let Some(collision) = collision {
                    file = [b"a", collision, &file].concat();
                }
                // Beside fields, an empty part without a file name may be an unused file input.
                let may_be_unused = file.is_empty()
                    && UNNAMED_FILE_HEADERS.contains(&headers)
                    && before.len() + after.len() > 0;
                let is_valid = doubtful.is_none() && collision.is_none() && !may_be_unused;
                let file_part = (doubtful.unwrap_or(headers), file.clone());
                let mut body = preamble.as_bytes().to_vec();
                for (headers, data) in before.into_iter().chain([file_part]).chain(after) {
                    body.extend(format!("--{BOUNDARY}{end}").bytes());
                    for line in headers.split(|byte| *byte == b'\n').filter(|it| !it.is_empty()) {
                        body.extend([line, end.as_bytes()].concat());
                    }
                    body.extend([end.as_bytes(), &data, end.as_bytes()].concat());
                }
                body.extend(format!("--{BOUNDARY}--{end}").bytes());
                Self { body, file, is_valid }
            },
        )
    }
}

/// The fid under which the chunk with this index is expected.
pub(crate) fn chunk_fid(index: usize) -> String {
    format!("3,{:02x}637037d6", index + 2)
}

/// Replacements in the JSON of a manifest.
const MANIFEST_FLAWS: &[(&str, &str)] = &[
    ("chunks", "parts"),
    ("fid", "file_id"),
    ("offset", "position"),
    ("637037d6", "637037d7"),
    ("637037d6", ""),
    ("3,02", "3,01"),
    ("3,02", "3,7f"),
    ("size\":", "size\":-"),
    ("size\":", "size\":1"),
    ("offset\":", "offset\":1"),
    ("size\":", "length\":"),
    ("{\"fid", "{\"fid\":\"3,7f637037d6\",\"fid"),
    ("[", "[null,"),
    ("]", ""),
];

#[derive(Clone, Debug)]
pub(crate) struct Manifest {
    pub(crate) json: Vec<u8>,
    /// In the file's order.
    pub(crate) chunks: Vec<Vec<u8>>,
    pub(crate) is_valid: bool,
}

impl Manifest {
    pub(crate) fn arbitrary() -> impl Strategy<Value = Self> {
        let numbers = select(&["#", "#", "#.0", "\"#\""]);
        let style = (numbers, 0..3_u8, select(&["", "\u{feff}", " "]), any::<[bool; 2]>());
        let flaw = weighted(0.4, select(MANIFEST_FLAWS));
        (vec(vec(any::<u8>(), 0..20), 0..4), style, flaw).prop_map(
            |(chunks, (numbers, case, prefix, [has_offsets, has_size]), flaw)| {
                let field = |name: &str, is_given: bool, number: usize| {
                    if is_given {
                        format!(",\"{name}\":{}", numbers.replace('#', &number.to_string()))
                    } else {
                        String::new()
                    }
                };
                let mut listed = Vec::new();
                let mut size = 0;
                for (index, data) in chunks.iter().enumerate() {
                    let rest =
                        field("offset", has_offsets, size) + &field("size", true, data.len());
                    listed.push(format!("{{\"fid\":\"{}\"{rest}}}", chunk_fid(index)));
                    size += data.len();
                }
                // With offsets the order is free, as long as no flaw hides them.
                if has_offsets && flaw.is_none() {
                    listed.reverse();
                }
                let size = field("size", has_size, size);
                let mut json =
                    format!("{prefix}{{\"name\":null{size},\"chunks\":[{}]}}", listed.join(","));
                // A wrong offset could describe another order, which no server can tell.
                if let Some((from, to)) =
                    flaw.filter(|(from, _)| chunks.len() < 2 || !from.starts_with("offset"))
                {
                    json = json.replacen(from, to, 1);
                }
                Self { json: spelled(&json, case).into(), chunks, is_valid: flaw.is_none() }
            },
        )
    }
}

/// In lower case, as .NET writes it, or in upper case.
fn spelled(json: &str, case: u8) -> String {
    let names = ["name", "size", "chunks", "fid", "offset"];
    names.into_iter().fold(json.to_owned(), |json, name| {
        let (upper, lower) = name.split_at([0, 1, name.len()][usize::from(case)]);
        json.replace(name, &(upper.to_ascii_uppercase() + lower))
    })
}
