//! A bounded list of findings, which counts those that it drops.

/// The maximum number of findings that are kept. More would not help to understand a volume's
/// state.
const MAX_KEPT: usize = 1000;

/// A bounded list of findings, in order of discovery. Findings beyond the limit are only counted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Findings<T> {
    kept: Vec<T>,
    more: u64,
}

impl<T> Default for Findings<T> {
    fn default() -> Self {
        Self { kept: Vec::new(), more: 0 }
    }
}

impl<T> Findings<T> {
    /// Recreates a list from its `kept` findings and the number, `more`, that exceeded the limit.
    pub fn from_kept(mut kept: Vec<T>, more: u64) -> Self {
        kept.truncate(MAX_KEPT);
        Self { kept, more }
    }

    pub fn push(&mut self, finding: T) {
        if self.kept.len() < MAX_KEPT {
            self.kept.push(finding);
        } else {
            self.more += 1;
        }
    }

    pub(crate) fn append(&mut self, other: Self) {
        other.kept.into_iter().for_each(|finding| self.push(finding));
        self.more += other.more;
    }

    /// The findings within the limit, in order of discovery.
    pub fn as_slice(&self) -> &[T] {
        &self.kept
    }

    /// The number of findings that exceeded the limit, and were only counted.
    pub fn more(&self) -> u64 {
        self.more
    }

    /// The total number of findings, including those beyond the limit.
    pub fn len(&self) -> u64 {
        self.more.saturating_add(self.kept.len() as u64)
    }

    pub fn is_empty(&self) -> bool {
        self.kept.is_empty()
    }
}
