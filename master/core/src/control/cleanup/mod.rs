//! The leader's loop that clears away what replaced servers and adopted directories leave behind. It
//! discards no files.

mod controller;
mod replaced;

pub(crate) use self::{
    controller::run,
    replaced::{awaits_only_repairs, is_replaced},
};
