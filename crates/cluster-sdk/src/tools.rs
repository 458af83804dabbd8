//! Optional tools for authors, each behind the feature of its name.

#[cfg(feature = "http-no-provider")]
pub mod http;
#[cfg(feature = "watch")]
mod platform;
#[cfg(all(feature = "process", unix))]
pub mod process;
#[cfg(feature = "tls-no-provider")]
pub mod tls;
#[cfg(feature = "watch")]
pub mod watch;
