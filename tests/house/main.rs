//! Is the house in order? The rules of ARCHITECTURE.md, the page of keys and the shipped files, the
//! checker of the fault rounds, dashboards and alerts. No node is started.

mod config;
mod deletion;
mod fault_checker;
mod manual;
mod metrics;
mod release;
mod tidy;
