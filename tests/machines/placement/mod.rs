//! Stories of placement and leadership, run with the controller's core and its log alone.

mod balancer;
mod defaults;
mod fleet;
mod handovers;
mod leadership;
mod reachability;
mod reassignments;
mod reports;
mod retries;
mod world;
