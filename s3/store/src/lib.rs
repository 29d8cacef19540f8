//! S3's rows, needles and access decisions.
//!
//! The layers, top first. Each imports only those below it.
//!
//! - `remote`: a client of another S3 store.
//! - `auth`: identities, policies and the decision on a request.
//! - `data`: objects as needles.
//! - `metadata`: objects as rows of the catalog, and their transactions.
//! - `audit`: the changes of a commit, for the access log.
//! - `protocol`: the encodings that the server and the client share.
//! - `error`: the errors of all layers.
//! - `flaw`: defects that tests switch on.

pub mod audit;
pub mod auth;
pub mod data;
pub mod error;
pub mod flaw;
pub mod metadata;
pub mod protocol;
pub mod remote;
