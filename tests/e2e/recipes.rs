//! Recipes of the guide, as they are printed, with the real servers.

mod consul;
mod nomad;
mod postgres;
mod proxies;
