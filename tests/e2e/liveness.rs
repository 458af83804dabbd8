//! Whether a member is `up`: the failure detector, the check of the application, and draining.

mod announcement;
mod checks;
mod databases;
mod failure_detector;
mod local_node;
mod services;
