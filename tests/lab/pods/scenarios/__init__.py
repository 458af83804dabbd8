"""The scenarios, with one module for each Kubernetes example."""
