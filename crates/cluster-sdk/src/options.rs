//! A plugin's options: how they are parsed, and the types that authors build them from.

pub mod config;
pub(crate) mod duration;
pub(crate) mod environment;
pub(crate) mod template;
