//! A route of a cluster port ties a path to the types of its query, request and response. A caller or
//! a handler with other types does not compile.
//!
//! [`routes`](super::routes) lists those that several crates use. A caller passes one to
//! [`PeerClient`](super::peer::PeerClient), and a server to [`TypedRouter`].
//!
//! ```
//! # use std::time::Duration;
//! # use axum::{Json, Router, extract::State};
//! # use dulse_shared::net::{json_request::JsonRequest, peer::PeerClient, route::*};
//! const LENGTH: Post<String, usize> = Post::new("/length");
//!
//! async fn length(_: State<()>, JsonRequest(text): JsonRequest<String>) -> Json<usize> {
//!     Json(text.len())
//! }
//! let _: Router = Router::new().post(LENGTH, length);
//!
//! async fn ask(peers: &PeerClient) -> Option<usize> {
//!     peers.post("a:1", LENGTH, &String::new(), Duration::MAX).await.ok()
//! }
//! ```
//!
//! The caller sends another request:
//!
//! ```compile_fail,E0308
//! # use std::time::Duration;
//! # use dulse_shared::net::{peer::PeerClient, route::*};
//! # const LENGTH: Post<String, usize> = Post::new("/length");
//! async fn ask(peers: &PeerClient) -> Option<usize> {
//!     peers.post("a:1", LENGTH, &true, Duration::MAX).await.ok()
//! }
//! ```
//!
//! The caller expects another response:
//!
//! ```compile_fail,E0308
//! # use std::time::Duration;
//! # use dulse_shared::net::{peer::PeerClient, route::*};
//! # const LENGTH: Post<String, usize> = Post::new("/length");
//! async fn ask(peers: &PeerClient) -> Option<bool> {
//!     peers.post("a:1", LENGTH, &String::new(), Duration::MAX).await.ok()
//! }
//! ```
//!
//! The handler takes another request:
//!
//! ```compile_fail,E0271
//! # use axum::{Json, Router, extract::State};
//! # use dulse_shared::net::{json_request::JsonRequest, route::*};
//! # const LENGTH: Post<String, usize> = Post::new("/length");
//! async fn length(_: State<()>, JsonRequest(list): JsonRequest<Vec<u8>>) -> Json<usize> {
//!     Json(list.len())
//! }
//! let _: Router = Router::new().post(LENGTH, length);
//! ```
//!
//! The handler gives another response:
//!
//! ```compile_fail,E0277
//! # use axum::{Json, Router, extract::State};
//! # use dulse_shared::net::{json_request::JsonRequest, route::*};
//! # const LENGTH: Post<String, usize> = Post::new("/length");
//! async fn length(_: State<()>, JsonRequest(text): JsonRequest<String>) -> Json<bool> {
//!     Json(text.is_empty())
//! }
//! let _: Router = Router::new().post(LENGTH, length);
//! ```

mod handler;
mod target;

pub use handler::{Extractor, Responds, Signature, TypedRouter};
pub use target::{Get, NoBody, Post, Route, Stream, WithBody};
