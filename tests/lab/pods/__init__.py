"""deploy/kubernetes on a real control plane."""
