//! The fid API as clients of SeaweedFS use it.

mod conditions;
mod forms;
mod inputs;
mod pairs;
mod ranges;
mod status;
