//! The response headers that are known before a request's result, so that a long copy can send them
//! early.

use axum::response::Response;
use dulse_s3_store::error::{Error, Result};
use http::{HeaderMap, HeaderName, HeaderValue};
use parking_lot::Mutex;

#[derive(Default)]
pub(crate) struct ExtraHeaders(Mutex<State>);

#[derive(Default)]
struct State {
    headers: HeaderMap,
    progress: Progress,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Progress {
    #[default]
    Undecided,
    /// The request is valid, and the headers are final for a successful response.
    Accepted,
    HeadersSent,
}

impl ExtraHeaders {
    /// Sets a response header, or removes it if `value` is `None`.
    pub(crate) fn set_header(&self, name: &str, value: Option<&str>) -> Result<()> {
        self.0.lock().set_header(name, value)
    }

    /// Sets the version id, and allows the headers to be sent before the result. Fails if they were
    /// already sent with another version id.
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

    /// Returns the headers for an early response, and marks them as sent. `None` if the request is
    /// not accepted yet, or they were already sent.
    pub(crate) fn send_headers(&self) -> Option<HeaderMap> {
        let mut state = self.0.lock();
        (state.progress == Progress::Accepted).then(|| {
            state.progress = Progress::HeadersSent;
            state.headers.clone()
        })
    }

    pub(crate) fn apply(&self, mut response: Response) -> Response {
        response.headers_mut().extend(std::mem::take(&mut self.0.lock().headers));
        response
    }
}

impl State {
    fn set_header(&mut self, name: &str, value: Option<&str>) -> Result<()> {
        let name = HeaderName::try_from(name).map_err(Error::internal)?;
        match value {
            Some(value) => self
                .headers
                .insert(name, HeaderValue::from_bytes(value.as_bytes()).map_err(Error::internal)?),
            None => self.headers.remove(name),
        };
        Ok(())
    }
}
