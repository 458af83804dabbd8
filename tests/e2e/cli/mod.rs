//! Commands other than `run`.

mod discover;
mod doctor;
mod exit_codes;
mod reference;
mod status;
