"""Runs examples/compose and our Dockerfile on a real Docker engine, inside namespaces that reach no network."""
