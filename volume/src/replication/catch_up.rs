//! Decides when a staged copy is close enough to its volume for the move to stop writes. Pure.
//!
//! Each round fetches what was written during the one before, so rounds shrink unless writes are
//! about as fast as the copy. If they are, the repair rate no longer applies: new writes are
//! replicated without that limit anyway.

/// The size of a round after which little enough is left. It takes a few milliseconds to send.
const SMALL_ROUND_BYTES: u64 = 1 << 20;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CatchUp {
    /// The size of the last complete round.
    previous_bytes: Option<u64>,
    current_bytes: u64,
    is_unpaced: bool,
    is_ready: bool,
}

impl CatchUp {
    /// Whether the next round keeps to the repair rate.
    pub(super) fn is_paced(&self) -> bool {
        !self.is_unpaced
    }

    /// Whether the last complete round has left little, and the current one is no larger.
    pub(super) fn is_ready(&self) -> bool {
        self.is_ready
    }

    pub(super) fn begin_round(&mut self, bytes: u64) {
        self.current_bytes = bytes;
        self.is_ready &= bytes <= SMALL_ROUND_BYTES || self.is_unpaced;
    }

    pub(super) fn end_round(&mut self) {
        let bytes = self.current_bytes;
        let is_small = bytes <= SMALL_ROUND_BYTES;
        let previous = self.previous_bytes.replace(bytes);
        let has_stalled = !is_small && previous.is_some_and(|previous| bytes > previous / 2);
        self.is_ready = is_small || (has_stalled && self.is_unpaced);
        self.is_unpaced |= has_stalled;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For rounds of these sizes in MiB: whether each was paced, and whether it left the copy ready.
    fn rounds(sizes: &[u64]) -> Vec<(bool, bool)> {
        let mut catch_up = CatchUp::default();
        let round = |size: &u64| {
            let is_paced = catch_up.is_paced();
            catch_up.begin_round(size << 20);
            catch_up.end_round();
            (is_paced, catch_up.is_ready())
        };
        sizes.iter().map(round).collect()
    }

    #[test]
    fn a_copy_is_ready_only_after_a_small_round() {
        assert_eq!(rounds(&[2_000, 40, 1]), [(true, false), (true, false), (true, true)]);
    }

    #[test]
    fn writes_that_outrun_the_repair_rate_lift_it_and_do_not_prevent_the_move() {
        let expected = [(true, false), (true, false), (false, false), (false, true)];
        assert_eq!(rounds(&[100, 300, 20, 15]), expected);
    }

    #[test]
    fn a_burst_of_writes_takes_the_readiness_back() {
        let mut catch_up = CatchUp::default();
        catch_up.begin_round(8);
        catch_up.end_round();
        assert!(catch_up.is_ready());
        catch_up.begin_round(500 << 20);
        assert!(!catch_up.is_ready());
    }
}
