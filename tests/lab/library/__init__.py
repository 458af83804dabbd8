"""Programs that link the `libcluster` crate: the examples, and the benchmark next to chitchat."""
