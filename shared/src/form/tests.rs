//! Compares the parser with `multer`, and with the data that was sent where `multer` loses some.

use std::convert::Infallible;

use futures_util::{FutureExt, stream};
use proptest::{collection::vec, prelude::*, sample::select};

use crate::form::{Event, FormError, FormParser, Parameters};

/// The field name and the data of each part.
type Parts = Vec<(String, Vec<u8>)>;

/// Pieces of data that resemble the framing of a form with the boundary `XX`.
const LOOKALIKES: [&str; 9] = ["\r\n", "\n", "\r", "-", "--", "X", "--X", "\r\n\r\n", "data"];

fn form(parts: &Parts) -> Vec<u8> {
    let mut body = Vec::new();
    for (name, data) in parts {
        body.extend(
            format!("--XX\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n").bytes(),
        );
        body.extend(data);
        body.extend(b"\r\n");
    }
    body.extend(b"--XX--\r\n");
    body
}

fn parse(body: &[u8], piece_bytes: usize) -> Result<Parts, FormError> {
    let mut parser = FormParser::new(b"XX");
    let mut parts = Parts::new();
    for piece in body.chunks(piece_bytes) {
        parser.push(piece.to_vec().into());
        while let Some(event) = parser.next_event()? {
            match event {
                Event::Part(headers) => {
                    let parameters = Parameters::parse(headers["content-disposition"].as_bytes());
                    let name = parameters.value("name").unwrap().to_vec();
                    parts.push((String::from_utf8(name).unwrap(), Vec::new()));
                }
                Event::Data(data) => parts.last_mut().unwrap().1.extend(data),
                Event::PartEnd => {}
            }
        }
    }
    parser.finish().map(|()| parts)
}

fn parse_with_multer(body: Vec<u8>) -> Parts {
    let read = async {
        let mut form = multer::Multipart::new(stream::iter([Ok::<_, Infallible>(body)]), "XX");
        let mut parts = Parts::new();
        while let Some(field) = form.next_field().await.unwrap() {
            let name = field.name().unwrap().to_owned();
            parts.push((name, field.bytes().await.unwrap().into()));
        }
        parts
    };
    read.now_or_never().unwrap()
}

fn data() -> impl Strategy<Value = Vec<u8>> {
    let lookalikes = vec(select(&LOOKALIKES[..]), 0..12).prop_map(|it| it.concat().into_bytes());
    let without_boundary = |data: &Vec<u8>| !data.windows(4).any(|it| it == b"--XX");
    prop_oneof![lookalikes, vec(any::<u8>(), 0..40)].prop_filter("a boundary", without_boundary)
}

proptest! {
    #[test]
    fn fuzz_valid_forms_against_multer(
        parts in vec(("[a-z]{1,5}", data()), 1..4),
        piece_bytes in 1..200_usize,
    ) {
        let body = form(&parts);
        prop_assert_eq!(parse(&body, piece_bytes), Ok(parse_with_multer(body)));
    }

    #[test]
    fn a_closing_boundary_in_the_data_is_refused(
        before in data(),
        after in data(),
        piece_bytes in 1..200_usize,
    ) {
        let file = [&before[..], b"\r\n--XX--\r\n", &after].concat();
        let parsed = parse(&form(&vec![("file".to_owned(), file)]), piece_bytes);
        prop_assert_eq!(parsed, Err(FormError::BoundaryInData));
    }

    #[test]
    fn headers_that_end_in_bare_line_feeds_cost_no_data(file in data(), piece_bytes in 1..200_usize) {
        let head = b"--XX\r\nContent-Disposition: form-data; name=\"file\"\n\n";
        let body = [head, &file[..], b"\r\n--XX--\r\n"].concat();
        prop_assert_eq!(parse(&body, piece_bytes), Ok(vec![("file".to_owned(), file)]));
    }
}
