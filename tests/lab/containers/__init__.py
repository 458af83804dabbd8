"""The guide to containers, on two machines with a real systemd, Docker and Podman."""
