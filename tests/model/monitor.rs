//! An exact linearizability checker for one register.
//!
//! The monitor holds every linearization of the history so far, each as the last write that took
//! effect and the set of those that did. Before each response any pending write may take effect,
//! and the response then eliminates the linearizations that contradict it. If none is left, the
//! history is not linearizable. A write with an unknown outcome stays pending forever, so it may
//! take effect once, at any later time.

/// The maximum number of writes in a history.
pub(crate) const MAX_WRITES: usize = 4;
/// The number of register values: the initial one, and one for each write.
const LASTS: usize = MAX_WRITES + 1;

/// The possible linearizations. Bit `last × 16 + taken` of `ways` is set if one of them has applied
/// the set of writes `taken`, ending with write `last` (0 for none).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Monitor {
    ways: u128,
    under_way: u8,
    deletes: u8,
    first_is_none: bool,
}

/// The response to a write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Outcome {
    Done,
    Unknown,
}

const fn way(last: usize, taken: usize) -> u128 {
    1 << (last * 16 + taken)
}

impl Monitor {
    /// Creates a register that is empty or holds an initial value. `deletes` is the bit set of the
    /// writes that are deletes.
    pub(crate) const fn new(first_is_none: bool, deletes: u8) -> Self {
        Self { ways: way(0, 0), under_way: 0, deletes, first_is_none }
    }

    /// Records that a client has sent write number `write`, counted from 0.
    pub(crate) fn invoke(&mut self, write: usize) {
        self.under_way |= 1 << write;
    }

    /// Records the response to a write. Returns whether the history is still linearizable.
    pub(crate) fn respond(&mut self, write: usize, outcome: Outcome) -> bool {
        if outcome == Outcome::Done {
            self.close();
            self.strike(|_, taken| taken & (1 << write) != 0);
            self.under_way &= !(1 << write);
        }
        self.ways != 0
    }

    /// Records a read that found the value of a write, the initial value (`Some(None)`) or nothing
    /// (`None`). Returns whether the history is still linearizable.
    pub(crate) fn read(&mut self, found: Option<Option<usize>>) -> bool {
        self.close();
        let deletes = self.deletes;
        let first_is_none = self.first_is_none;
        self.strike(|last, _| match found {
            Some(None) => last == 0 && !first_is_none,
            Some(Some(write)) => last == write + 1,
            None if last == 0 => first_is_none,
            None => deletes & (1 << (last - 1)) != 0,
        });
        self.ways != 0
    }

    /// Lets the pending writes take effect, in every order.
    fn close(&mut self) {
        loop {
            let before = self.ways;
            for last in 0..LASTS {
                for taken in 0..1 << MAX_WRITES {
                    if self.ways & way(last, taken) != 0 {
                        self.take_each(taken);
                    }
                }
            }
            if self.ways == before {
                return;
            }
        }
    }

    fn take_each(&mut self, taken: usize) {
        for write in 0..MAX_WRITES {
            let bit = 1 << write;
            if usize::from(self.under_way) & bit != 0 && taken & bit == 0 {
                self.ways |= way(write + 1, taken | bit);
            }
        }
    }

    fn strike(&mut self, stays: impl Fn(usize, usize) -> bool) {
        for last in 0..LASTS {
            for taken in 0..1 << MAX_WRITES {
                if !stays(last, taken) {
                    self.ways &= !way(last, taken);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn two_done() -> Monitor {
        let mut monitor = Monitor::new(false, 0);
        monitor.invoke(0);
        assert!(monitor.respond(0, Outcome::Done));
        monitor.invoke(1);
        assert!(monitor.respond(1, Outcome::Done));
        monitor
    }

    #[test]
    fn linearizable_histories_pass() {
        let mut monitor = two_done();
        assert!(monitor.read(Some(Some(1))));
        monitor.invoke(2);
        assert!(monitor.respond(2, Outcome::Unknown));
        assert!(monitor.read(Some(Some(1))), "not yet");
        assert!(monitor.read(Some(Some(2))), "later");
    }

    #[test]
    fn a_lost_write_is_found() {
        assert!(!two_done().read(Some(Some(0))));
        assert!(!two_done().read(Some(None)));
        assert!(!two_done().read(None));
    }

    #[test]
    fn a_read_that_goes_back_is_found() {
        let mut monitor = Monitor::new(false, 0);
        monitor.invoke(0);
        assert!(monitor.read(Some(Some(0))));
        assert!(!monitor.read(Some(None)));
    }

    #[test]
    fn a_write_that_takes_effect_twice_is_found() {
        let mut monitor = Monitor::new(false, 0b10);
        monitor.invoke(0);
        assert!(monitor.respond(0, Outcome::Unknown));
        assert!(monitor.read(Some(Some(0))));
        monitor.invoke(1);
        assert!(monitor.respond(1, Outcome::Done));
        assert!(monitor.read(None));
        assert!(!monitor.read(Some(Some(0))), "a deleted needle came back");
    }

    #[test]
    fn a_value_nobody_wrote_is_found() {
        assert!(!Monitor::new(true, 0).read(Some(Some(2))));
        assert!(Monitor::new(true, 0).read(None));
    }
}
