//! Endpoints of a service: the instances that should receive its requests. DNS, the API, the metrics and the library
//! return the result of one pure function, [`select`]. `docs/guides/proxies.md` has its rules.

mod follow;
mod rules;
#[cfg(test)]
mod tests;

pub(crate) use self::{
    follow::{current, follow},
    rules::{Instances, Selected, select, service_names},
};
