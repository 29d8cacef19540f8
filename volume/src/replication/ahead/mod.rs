//! Sends the data of a large upload to the other members while it arrives, before its record has a
//! place in the log.
//!
//! 1. The primary streams the data to each member (`upload`), which keeps it in a buffer and
//!    returns the buffer's id (`buffers`).
//! 2. The record is appended like any other. If the primary has a member's receipt (`receipts`),
//!    the log message to that member omits the data and names the buffer. Other members get the
//!    whole record.
//! 3. The member joins the message and the buffer, and verifies the record before it appends it.
//!
//! Correctness therefore never depends on a buffer. If the named buffer is missing or wrong, the
//! message counts as lost, and the next epoch sends the record from the file. A buffer lives no
//! longer than the response that returned its id.
//!
//! Buffers are not aligned for direct I/O. A record's offset is unknown until it is appended, and
//! SeaweedFS's format allows no padding before its data, so the direct writer has to copy it
//! anyway.

mod buffers;
mod receipts;
mod upload;

pub(crate) use self::upload::SendAhead;
pub(super) use self::{
    buffers::{AheadQuery, Buffers, ROUTE},
    receipts::Receipts,
};
