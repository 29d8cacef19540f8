//! The exit status of a command.

/// The result of a command that did not fail outright.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// Everything succeeded.
    Done,
    /// Part of the command failed, and the failure was already reported.
    Partial,
}

impl Outcome {
    pub(super) fn of(is_complete: bool) -> Self {
        if is_complete { Self::Done } else { Self::Partial }
    }
}
