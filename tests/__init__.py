"""Makes this a regular package, so that an installed package named `tests` can't shadow `tests.lab`."""
