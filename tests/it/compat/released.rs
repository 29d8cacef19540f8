//! Released interfaces keep working. `tests/interfaces/README.md` describes the snapshot.

mod codes;
mod command_line;
mod responses;
mod snapshot;
