"""The benchmark of what each operation costs as the cluster grows."""
