//! Data that the release d99a105 wrote opens whole.
