//! The fid API as clients of SeaweedFS use it.

mod conditions;
mod forms;
mod inputs;
mod large_uploads;
mod pairs;
mod ranges;
mod status;
