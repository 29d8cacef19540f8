//! Extracts the JSON body of a request from another server.
//!
//! This replaces axum's extractor, which compiles a second parser for each type only to name the
//! field in an error.

use crate::wire::{Code, Problem};
use axum::extract::{FromRequest, Request};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde::de::DeserializeOwned;

/// An extractor for a JSON request body. The body's size is bounded by the route's
/// `DefaultBodyLimit`.
pub struct JsonRequest<T>(pub T);

impl<T: DeserializeOwned, S: Sync> FromRequest<S> for JsonRequest<T> {
    type Rejection = Problem;

    async fn from_request(request: Request, _: &S) -> Result<Self, Problem> {
        serde_json::from_slice(&read(request).await?).map(Self).map_err(|error| invalid(&error))
    }
}

fn read(request: Request) -> BoxFuture<'static, Result<Bytes, Problem>> {
    Box::pin(async { Bytes::from_request(request, &()).await.map_err(|error| invalid(&error)) })
}

fn invalid(cause: &dyn std::error::Error) -> Problem {
    Problem::new(Code::BadRequest, format!("invalid request: {cause}"))
}
