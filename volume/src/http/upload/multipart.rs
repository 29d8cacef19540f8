//! Receives an upload that is a file in a multipart form.
//!
//! The form is read to its end, so a truncated form stores nothing.

use axum::http::{HeaderMap, request::Parts};
use dulse_shared::{
    form::{FileEvent, FileInfo, FileReader, FormFields},
    net::incoming::{Incoming, Pace, max_body_bytes},
    wire::{Problem, SUBMIT_QUERY},
};

use super::{
    budget::{Reservation, SizeLimit, UploadBudget},
    receive::Upload,
};
use crate::{disk::DataDir, format::DataLen, replication::SendAhead};

pub(super) async fn receive<'a>(
    budget: &'a UploadBudget,
    request: &Parts,
    body: &mut Incoming,
    dir: &'a DataDir,
    ahead: &mut SendAhead,
) -> Result<(Upload, Reservation<'a>), Problem> {
    let reader = FileReader::new(&request.headers, fields_of(request))?;
    let expected = body.announced_len();
    let limit = budget.limit_for(request);
    if expected.is_some_and(|len| len > max_body_bytes(limit.bytes())) {
        return Err(limit.exceeded());
    }
    let mut form = Form {
        body,
        reader,
        received_bytes: 0,
        pace: Pace::with_patience(budget.patience),
        limit,
        reservation: budget.admit(expected, limit, dir).await?,
    };

    let mut part = HeaderMap::new();
    let mut collector = form.reservation.collector();
    while let Some(event) = form.next_event().await? {
        match event {
            FileEvent::Candidate(headers) => {
                ahead.begin();
                (part, collector) = (headers, form.reservation.collector());
            }
            FileEvent::Data(chunk) => {
                form.reservation
                    .grow_to(collector.len().saturating_add(chunk.len() as u64))
                    .await?;
                ahead.push(&chunk).await;
                collector.push(chunk).await?;
            }
        }
    }
    let (data, checksums) = collector.finish().await?;
    let info = FileInfo::of_part(&part, &request.headers)?;
    form.reservation.shrink_to(data.data_len());
    Ok((Upload { data, checksums, info, part: Some(Box::new(part)) }, form.reservation))
}

/// A master that relays a form sends its client's query in a header.
fn fields_of(request: &Parts) -> FormFields {
    match request.headers.get(SUBMIT_QUERY) {
        Some(query) => {
            FormFields { query: String::from_utf8_lossy(query.as_bytes()).into(), is_submit: true }
        }
        None => {
            FormFields { query: request.uri.query().unwrap_or_default().into(), is_submit: false }
        }
    }
}

struct Form<'a, 'b> {
    body: &'b mut Incoming,
    reader: FileReader,
    received_bytes: u64,
    pace: Pace,
    limit: SizeLimit,
    reservation: Reservation<'a>,
}

impl Form<'_, '_> {
    /// Returns the next event, reading more of the body as needed. `None` at the end of a valid form.
    async fn next_event(&mut self) -> Result<Option<FileEvent>, Problem> {
        loop {
            if let Some(event) = self.reader.next_event()? {
                return Ok(Some(event));
            }
            let Some(piece) = self.reservation.wait(self.pace.next_chunk(self.body)).await? else {
                return self.reader.finish().map(|()| None);
            };
            self.received_bytes += piece.len() as u64;
            if self.received_bytes > max_body_bytes(self.limit.bytes()) {
                return Err(self.limit.exceeded());
            }
            self.reader.push(piece);
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::{body::Body, http::Request};
    use dulse_shared::wire::Code;
    use futures_util::stream;

    use super::*;
    use crate::{disk::test_dir, engine::needle_data::NeedleData};

    async fn send_as(kind: &str, body: &str) -> Result<Upload, Problem> {
        // In pieces of seven bytes, so that boundaries are cut.
        send_in_pieces(7, 100, kind, body).await
    }

    async fn send_in_pieces(
        bytes: usize,
        max_needle_bytes: u64,
        kind: &str,
        body: &str,
    ) -> Result<Upload, Problem> {
        let budget = UploadBudget::new(max_needle_bytes);
        let request = Request::post("/").header("content-type", kind).body(());
        let request = request.unwrap().into_parts().0;
        let body = body.replace('\n', "\r\n").into_bytes();
        let pieces: Vec<_> =
            body.chunks(bytes).map(|piece| Ok::<_, std::io::Error>(piece.to_vec())).collect();
        let body = Body::from_stream(stream::iter(pieces));
        let (_, dir) = test_dir();
        let mut body = Incoming::new(&request.headers, body);
        receive(&budget, &request, &mut body, &dir, &mut Default::default())
            .await
            .map(|(upload, _)| upload)
    }

    fn bytes_of(upload: &Upload) -> &[u8] {
        match &upload.data {
            NeedleData::Memory(data) => data,
            NeedleData::Spooled(_) => panic!("it is small"),
        }
    }

    async fn send(body: &str) -> Result<Upload, Problem> {
        send_as("multipart/form-data; boundary=XX", body).await
    }

    #[tokio::test]
    async fn the_file_is_the_first_part_with_a_name_whatever_its_field() {
        let upload = send(
            "--XX\nContent-Disposition: form-data; name=\"note\"\n\nhello\n\
             --XX\nContent-Disposition: form-data; name=\"anything\"; filename=\"C:\\dir\\a.txt\"\n\
             Content-Type: text/plain\nContent-MD5: abc\n\nthe file\n--XX--\n",
        );
        let upload = upload.await.unwrap();
        assert_eq!(bytes_of(&upload), b"the file");
        assert_eq!(upload.checksums.whole(), crc32c::crc32c(b"the file"));
        assert_eq!((upload.info.name, upload.info.mime), ("a.txt".into(), "text/plain".into()));
        assert_eq!(upload.info.content_md5.as_deref(), Some("abc"));
    }

    #[tokio::test]
    async fn a_part_with_an_encoded_utf8_file_name_is_the_file() {
        let upload = send(
            "--XX\nContent-Disposition: form-data; name=\"note\"\n\nhello\n\
             --XX\nContent-Disposition: form-data; name=\"f\"; filename*=UTF-8''%C3%BC.txt\n\n\
             the file\n--XX--\n",
        );
        let upload = upload.await.unwrap();
        assert_eq!(bytes_of(&upload), b"the file");
        assert_eq!(upload.info.name, "ü.txt");
    }

    #[tokio::test]
    async fn without_file_names_the_file_must_be_unambiguous() {
        let part = |name: &str| {
            format!("--XX\nContent-Disposition: form-data; name=\"{name}\"\n\n{name}\n")
        };
        let send_parts = async |names: &[&str]| {
            send(&(names.iter().copied().map(part).collect::<String>() + "--XX--\n")).await
        };
        assert_eq!(bytes_of(&send_parts(&["a"]).await.unwrap()), b"a");
        assert_eq!(bytes_of(&send_parts(&["a", "b", "file", "c"]).await.unwrap()), b"file");
        for names in [["a", "b"], ["file", "file"]] {
            assert!(send_parts(&names).await.unwrap_err().message.contains("could be the file"));
        }
        let unused_input = "--XX\nContent-Disposition: form-data; name=\"f\"; filename=\"\"\n\n\n";
        let error = send(&format!("{}{unused_input}--XX--\n", part("text"))).await.unwrap_err();
        assert!(error.message.contains("could be the file"));
        let many = part("file") + &part("x").repeat(500);
        let error = send(&format!("{many}--XX--\n")).await.unwrap_err();
        assert_eq!(error.code, Code::BadMultipart);
    }

    #[tokio::test]
    async fn broken_forms_store_nothing() {
        let head = "--XX\nContent-Disposition: form-data; name=\"f\"; filename=\"a\"\n\n";
        for body in [
            "",
            "no boundary at all",
            "--XX--\n",
            head,
            &format!("{head}cut off in the mid"),
            &format!("{head}data\n--YY--\n"),
        ] {
            let error = send(body).await.unwrap_err();
            assert_eq!(error.code, Code::BadMultipart, "{body}: {error}");
        }
        for kind in ["", "multipart/form-data", "text/plain"] {
            let error = send_as(kind, "--XX--").await.unwrap_err();
            assert_eq!(error.code, Code::BadMultipart, "{kind}");
            assert!(error.message.contains("boundary"));
        }
    }

    const KIND: &str = "multipart/form-data; boundary=XX";
    const PIECES: [usize; 4] = [7, 5000, 200_000, 10 << 20];

    #[tokio::test]
    async fn preambles_headers_and_extra_fields_are_limited_to_64_kib() {
        let head = "--XX\nContent-Disposition: form-data; name=\"f\"; filename=\"a\"\n";
        let long = "y".repeat(200_000);
        let many = "--XX\nContent-Disposition: form-data; name=\"f\"\nX: ".to_owned();
        let many = format!("{many}{}\n\nz\n", "y".repeat(30_000));
        for body in [
            format!("{long}\n{head}\ndata\n--XX--\n"),
            format!("{head}X-Long: {long}\n\ndata\n--XX--\n"),
            format!("{head}\ndata\n{}--XX--\n", many.repeat(5)),
            "\n".repeat(200_000),
        ] {
            for bytes in PIECES {
                let error = send_in_pieces(bytes, 1 << 20, KIND, &body).await.unwrap_err();
                assert_eq!(error.code, Code::BadMultipart, "{bytes}");
                assert!(error.message.contains("64 KiB"), "{error}");
            }
        }
    }

    #[tokio::test]
    async fn data_of_any_length_comes_through_and_parts_beside_it_too() {
        let preamble = "y".repeat(50_000);
        let part = "\n--XX\nContent-Disposition: form-data; name=\"f\"";
        // Lines that could be the beginning of a boundary.
        let data = "x\n--X\n-".repeat(50_000);
        let other = "z".repeat(300_000);
        let body = format!(
            "{preamble}{part}\n\n{other}{part}; filename=\"a\"\n\n{data}{part}\n\n{other}\n--XX--\n"
        );
        for bytes in PIECES {
            let upload = send_in_pieces(bytes, 1 << 20, KIND, &body).await.unwrap();
            assert!(bytes_of(&upload) == data.replace('\n', "\r\n").as_bytes(), "{bytes}");
        }
    }

    #[tokio::test]
    async fn a_file_larger_than_a_needle_is_too_large() {
        let body = |len: usize| {
            format!(
                "--XX\nContent-Disposition: form-data; name=\"f\"; filename=\"a\"\n\n{}\n--XX--\n",
                "x".repeat(len)
            )
        };
        assert_eq!(bytes_of(&send(&body(100)).await.unwrap()).len(), 100);
        assert_eq!(send(&body(101)).await.unwrap_err().code, Code::TooLarge);
    }
}
