//! Commands other than `run`.

mod discover;
mod doctor;
mod exit_codes;
mod questions;
mod reference;
mod status;
