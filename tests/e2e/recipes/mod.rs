//! Recipes of the guide, as they are printed, with the real servers.

mod consul;
mod kubernetes;
mod nomad;
mod postgres;
mod proxies;
