//! The socket calls that only Linux has, and their fallbacks, by the rules of `os/system`.

#[cfg(all(target_os = "linux", not(vltava_portable)))]
mod linux;
#[cfg(any(not(target_os = "linux"), vltava_portable))]
mod portable;

#[cfg(all(target_os = "linux", not(vltava_portable)))]
pub(super) use linux::*;
#[cfg(any(not(target_os = "linux"), vltava_portable))]
pub(super) use portable::*;
