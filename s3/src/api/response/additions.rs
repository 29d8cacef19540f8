//! What a handler adds to its response beyond the fields that `s3s` knows.

use axum::{body::Body, response::Response};
use http::{HeaderMap, HeaderName, HeaderValue, header};
use parking_lot::Mutex;
use s3s::{S3Error, s3_error};

use super::{element_order::arrange, xml_document::escape_controls};
use crate::error::{Error, Result};

type XmlEdit = Box<dyn FnOnce(&str) -> String + Send>;

#[derive(Default)]
pub(crate) struct Additions(Mutex<State>);

#[derive(Default)]
struct State {
    headers: HeaderMap,
    xml_edit: Option<XmlEdit>,
    failure: Option<S3Error>,
    progress: Progress,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Progress {
    #[default]
    Undecided,
    /// The request is valid, and the headers are those that it will succeed with.
    Accepted,
    HeadersSent,
}

impl Additions {
    /// Sets a header, or removes an earlier addition.
    pub(crate) fn set_header(&self, name: &str, value: Option<&str>) -> Result<()> {
        self.0.lock().set_header(name, value)
    }

    pub(crate) fn edit_xml(&self, edit: impl FnOnce(&str) -> String + Send + 'static) {
        self.0.lock().xml_edit = Some(Box::new(edit));
    }

    /// Keeps a handler's error from `s3s`, which would drop its elements. Returns one to give it instead.
    pub(crate) fn keep_failure(&self, error: S3Error) -> S3Error {
        self.0.lock().failure = Some(error);
        s3_error!(InternalError)
    }

    pub(crate) fn take_failure(&self) -> Option<S3Error> {
        self.0.lock().failure.take()
    }

    /// Allows the headers to be sent ahead of the result. Fails if they were, with another version id.
    pub(crate) fn accept(&self, version_id: Option<&str>) -> Result<()> {
        const NAME: &str = "x-amz-version-id";
        let mut state = self.0.lock();
        if state.progress == Progress::HeadersSent {
            let sent = state.headers.get(NAME).map(HeaderValue::as_bytes);
            return if sent == version_id.map(str::as_bytes) {
                Ok(())
            } else {
                Err(Error::Contention)
            };
        }
        state.progress = Progress::Accepted;
        state.set_header(NAME, version_id)
    }

    /// The headers for an early response, if the request was accepted.
    pub(crate) fn send_headers(&self) -> Option<HeaderMap> {
        let mut state = self.0.lock();
        (state.progress == Progress::Accepted).then(|| {
            state.progress = Progress::HeadersSent;
            state.headers.clone()
        })
    }

    pub(crate) fn apply(&self, response: s3s::HttpResponse) -> Result<Response> {
        let State { headers, xml_edit, .. } = std::mem::take(&mut *self.0.lock());
        let (mut parts, body) = response.into_parts();
        let xml = body.bytes().filter(|_| parts.headers.contains_key(header::CONTENT_TYPE));
        parts.headers.extend(headers);
        let Some(xml) = xml else { return Ok(Response::from_parts(parts, Body::new(body))) };
        let mut xml = arrange(&String::from_utf8_lossy(&xml)).map_err(Error::internal)?;
        if let Some(edit) = xml_edit {
            xml = edit(&xml);
        }
        Ok(Response::from_parts(parts, escape_controls(xml.into()).into()))
    }
}

impl State {
    fn set_header(&mut self, name: &str, value: Option<&str>) -> Result<()> {
        let name = HeaderName::try_from(name).map_err(Error::internal)?;
        match value {
            Some(value) => self.headers.insert(name, value.try_into().map_err(Error::internal)?),
            None => self.headers.remove(name),
        };
        Ok(())
    }
}
