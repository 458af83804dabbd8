# Image with cluster-host and its plugins. It has no shell, and does not run as root:
#
#   docker build -t cluster-host .
#   docker run --network host -v ./cluster.toml:/etc/cluster-host/cluster.toml:ro cluster-host
#
# To add third-party plugins, build your own image. The plugins may need at most the glibc of Debian 12:
#
#   FROM cluster-host
#   COPY libstrategy_desks.so /usr/lib/cluster-host/plugins/
ARG RUST_VERSION=1.95
FROM rust:${RUST_VERSION}-slim-bookworm AS build
RUN apt-get update && apt-get install --yes --no-install-recommends make && rm -rf /var/lib/apt/lists/*
WORKDIR /build/libcluster-rs
COPY . .
# The program must not refer to the directory in which it was built.
ENV CLUSTER_HOST_DIST=1
RUN make install DESTDIR=/image PREFIX=/usr PLUGINS="gossip epmd dns k8s postgres basic ec2"
# The user of the container owns only the directories that the daemon writes to. Only root can change the plugins.
RUN install -d /image/etc/cluster-host \
    && install -d -o 65532 -g 65532 -m 700 /image/run/cluster-host /image/var/lib/cluster-host \
    && install -m 644 contrib/deb/cluster.toml /image/etc/cluster-host/

FROM gcr.io/distroless/cc-debian12:nonroot
COPY --from=build /image/ /
# The socket of the daemon, and its saved state.
ENV RUNTIME_DIRECTORY=/run/cluster-host STATE_DIRECTORY=/var/lib/cluster-host
USER 65532:65532
# Checks that the daemon responds. To check readiness, run `cluster-host ready`.
HEALTHCHECK --interval=30s --timeout=5s --start-period=5s CMD ["/usr/bin/cluster-host", "topologies"]
ENTRYPOINT ["/usr/bin/cluster-host", "run", "--config", "/etc/cluster-host/cluster.toml"]
