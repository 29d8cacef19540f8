//! The data of a large upload goes to the other members while it arrives, ahead of its place in the log.
//!
//! 1. The primary streams it to each member (`upload`), which keeps it in a buffer and returns its id (`buffers`).
//! 2. The record is appended as any other. For a member of which the primary has a receipt (`receipts`), the log's
//!    message omits the data and names the buffer. Other members get the whole record.
//! 3. The member joins both, and verifies the record before it appends it.
//!
//! So a buffer decides nothing. If it is missing or wrong when it is named, the message counts as lost, and the
//! next epoch sends the record from the file. It lives no longer than the response that returned its id.
//!
//! Buffers are not aligned for direct I/O. A record's offset is unknown until it is appended, and SeaweedFS's format
//! allows no padding before its data, so the direct writer has to copy it anyway.

mod buffers;
mod receipts;
mod upload;

pub(crate) use self::upload::SendAhead;
pub(super) use self::{
    buffers::{Buffers, ROUTE},
    receipts::Receipts,
};
