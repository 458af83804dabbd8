//! `cluster-host form` with real daemons, and the peers of a service. The model checker in `tests/simulation` covers the
//! rule itself, and `tests/lab/forming.py` runs the guide's recipes with real programs.

mod command;
mod faults;
mod instance;
mod peers;
