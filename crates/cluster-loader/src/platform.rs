//! Differences between Linux and macOS. Both modules have the same items.
//!
//! `macos` uses only POSIX, so its tests also run on Linux.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(any(not(target_os = "linux"), test))]
#[cfg_attr(target_os = "linux", expect(dead_code, reason = "Linux runs only the tests of the module"))]
mod macos;

#[cfg(target_os = "linux")]
pub(crate) use self::linux::*;
#[cfg(not(target_os = "linux"))]
pub(crate) use self::macos::*;
