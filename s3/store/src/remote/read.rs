//! Reading versions and bucket settings from another store.

use http::{HeaderMap, Method, StatusCode};

use super::{
    client::Remote,
    description::Description,
    error::{RemoteError, RemoteResult},
    request::Request,
    response::Response,
};
use crate::metadata::{keys::ObjectPath, rows::Tags, xml::Element};

impl Remote {
    /// Sends a GET or HEAD for a whole version, or for the current one without `version_id`. The
    /// returned description includes the tags.
    ///
    /// A response that lacks the `expected_size` may have been decompressed, so the stored bytes are
    /// then asked for. Other stores would compress a response if that were always done.
    pub async fn read(
        &self,
        method: Method,
        path: ObjectPath<'_>,
        version_id: Option<&str>,
        expected_size: Option<u64>,
    ) -> RemoteResult<(Description, Response)> {
        let request = || {
            Request::object(method.clone(), path, version_id)
                .header("x-amz-checksum-mode", "ENABLED")
                // MinIO and dulse then send the tags, which saves a request.
                .header("x-amz-tagging-directive", "ACCESS")
        };
        let is_expected = |response: &Response| {
            let size = response.header("content-length").and_then(|size| size.parse().ok());
            size.is_some() && (size == expected_size || expected_size.is_none())
        };
        let mut response = self.send(request()).await?;
        if !is_expected(&response) {
            response = self.send(request().accept_gzip(true)).await?;
        }
        let mut description = Description::of_headers(&response.headers)?;
        if tag_count(&response.headers) > description.metadata.tags.len() {
            description.metadata.tags = self.tags(path, version_id).await?;
        }
        Ok((description, response))
    }

    /// Fetches the tags of a version, or of the current one without `version_id`.
    pub async fn tags(&self, path: ObjectPath<'_>, version_id: Option<&str>) -> RemoteResult<Tags> {
        let request = Request::object(Method::GET, path, version_id).query("tagging", "");
        let document = self.send(request).await?.document("Tagging").await?;
        let pairs = document.tag_set().map_err(RemoteError::invalid_response)?;
        Ok(pairs.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
    }

    /// Fetches a bucket's subresource, such as `policy`. Returns `None` if it is not set, or if the
    /// store has no such feature.
    pub async fn subresource(&self, bucket: &str, name: &str) -> RemoteResult<Option<Vec<u8>>> {
        self.optional(bucket, name, Response::subresource).await
    }

    /// Fetches a bucket's subresource that is an XML document with this root element. Returns
    /// `None` if it is not set or not supported.
    pub async fn setting(
        &self,
        bucket: &str,
        name: &str,
        root: &str,
    ) -> RemoteResult<Option<Element>> {
        self.optional(bucket, name, |response| response.document(root)).await
    }

    async fn optional<T, F: Future<Output = RemoteResult<T>>>(
        &self,
        bucket: &str,
        name: &str,
        read: impl FnOnce(Response) -> F,
    ) -> RemoteResult<Option<T>> {
        let found = match self.send(Request::bucket(Method::GET, bucket).query(name, "")).await {
            // Garage responds like this for a bucket without a website.
            Ok(response) if response.status == StatusCode::NO_CONTENT => return Ok(None),
            Ok(response) => read(response).await,
            Err(error) => Err(error),
        };
        match found {
            Err(error) if error.is_absence() || error.is_unsupported() => Ok(None),
            // Ceph responds like this while its websites are turned off.
            Err(error) if name == "website" && error.is_wrong_method() => Ok(None),
            found => found.map(Some),
        }
    }
}

fn tag_count(headers: &HeaderMap) -> usize {
    let count = headers.get("x-amz-tagging-count").and_then(|count| count.to_str().ok());
    count.and_then(|count| count.parse().ok()).unwrap_or_default()
}
