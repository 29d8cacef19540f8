//! Who is calling, and whether they may do what they ask.

pub(crate) mod authorize;
pub(crate) mod principals;
