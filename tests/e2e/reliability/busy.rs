//! Tests that start so many processes that they would distort the times that the others measure.
//! `make lab SUITE=faults` runs them afterwards.

mod patroni;
mod pgbouncer;
mod restarts;
