"""The examples that link the `libcluster` crate."""
