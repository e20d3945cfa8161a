//! The calls that only Linux has, and their fallbacks for development on macOS.
//!
//! Both files have the same items, and `linux` documents them. `portable` uses only POSIX, so that
//! Linux can test it: `--cfg vltava_portable` selects it there. It prefers "unknown" to an imitation,
//! since callers handle that already for old kernels and sandboxes. `net/system` has the socket calls.

#[cfg(all(target_os = "linux", not(vltava_portable)))]
mod linux;
#[cfg(any(not(target_os = "linux"), vltava_portable))]
mod portable;

#[cfg(all(target_os = "linux", not(vltava_portable)))]
pub(super) use linux::*;
#[cfg(any(not(target_os = "linux"), vltava_portable))]
pub(super) use portable::*;
