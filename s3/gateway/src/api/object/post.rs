//! The response to a POST upload, which the form's `success_action_*` fields select.

use axum::response::Response;
use http::{StatusCode, header};
use url::Url;

use crate::api::{
    errors::{S3Result, s3_error},
    request::{
        form::Form,
        head::{Head, header_of},
    },
    response::xml::respond_in,
};

pub(in crate::api) struct SuccessAction {
    bucket: String,
    key: String,
    location: String,
    redirect: Option<Url>,
    status: StatusCode,
}

impl SuccessAction {
    /// Parses the form's `success_action_*` fields, so that an invalid one is rejected before
    /// anything is stored.
    pub(in crate::api) fn of(form: &Form, put: &Head, is_tls: bool) -> S3Result<Self> {
        let redirect =
            form.field("success_action_redirect").or(form.field("redirect")).map(Url::parse);
        let redirect = redirect.transpose().map_err(|cause| {
            s3_error!(InvalidArgument, "invalid success_action_redirect: {cause}")
        })?;
        let status = match form.field("success_action_status") {
            _ if redirect.is_some() => StatusCode::SEE_OTHER,
            Some("200") => StatusCode::OK,
            Some("201") => StatusCode::CREATED,
            _ => StatusCode::NO_CONTENT,
        };
        Ok(Self {
            bucket: put.bucket.clone(),
            key: put.key.clone(),
            location: put.url(is_tls),
            redirect,
            status,
        })
    }

    /// Converts PutObject's `response` into the response that the form asked for.
    pub(in crate::api) fn respond(self, mut response: Response) -> S3Result<Response> {
        let Self { bucket, key, mut location, redirect, status } = self;
        let etag = response.headers().get(header::ETAG).and_then(|etag| etag.to_str().ok());
        let etag = etag.unwrap_or_default().to_owned();
        if let Some(mut url) = redirect {
            url.query_pairs_mut().extend_pairs([
                ("bucket", &bucket),
                ("key", &key),
                ("etag", &etag),
            ]);
            location = url.into();
        }
        if status == StatusCode::CREATED {
            let (document, body) = respond_in(None, "PostResponse", |xml| {
                xml.text("Location", &location).text("Bucket", &bucket).text("Key", &key);
                xml.text("ETag", &etag);
            })
            .into_parts();
            response.headers_mut().extend(document.headers);
            *response.body_mut() = body;
        }
        response.headers_mut().extend([header_of("location", &location)?]);
        *response.status_mut() = status;
        Ok(response)
    }
}
