//! What a program needs to hand a strategy or a connector to `libcluster`, whether it's linked or loaded.

pub(crate) mod configured;
#[cfg(feature = "abi")]
#[doc(hidden)]
pub mod typed_options;
