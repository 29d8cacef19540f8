//! `dulse volume vacuum --erase`: removes all that is left of deleted files, and says what remains.

mod run;
mod surveys;

pub(crate) use run::erase;
