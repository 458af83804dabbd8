//! An empty example, which `make demo` builds for its dependencies.
//!
//! For an example of the workspace, Cargo selects the same features as for the tests. So `make test` compiles no
//! crate of the demo again. With `--package`, a third of them would have other features.
