//! Stall detection for a log directory: `fs` reports operations to `detector`, and `monitor_driver`
//! supplies time, probes and helper threads.

mod detector;
mod fs;
mod monitor_driver;

pub(super) use self::{detector::Kind, fs::MonitoredFs, monitor_driver::Monitor};
