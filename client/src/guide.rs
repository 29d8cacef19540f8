//! Compiles the examples of the manual's page on this library.

#[doc = include_str!("../../docs/reference/clients.md")]
struct Guide;
