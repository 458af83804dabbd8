# Image with cluster-host and its plugins. It has no shell, and does not run as root.
#
#   docker build --tag cluster-host .
#   docker run --network host -v ./config:/etc/cluster-host:ro cluster-host
#
# A release takes its files from the archives in dist/ instead, so the build runs no command and needs no emulator:
#
#   make dist ARCH=x86_64 && make dist ARCH=aarch64
#   docker buildx build --build-arg FILES=dist --platform linux/amd64,linux/arm64 --tag cluster-host .
#
# To add third-party plugins, build your own image. The plugins may need at most the glibc of Debian 12:
#
#   FROM cluster-host
#   COPY libstrategy_desks.so /usr/lib/cluster-host/plugins/
ARG BASE=gcr.io/distroless/cc-debian12:nonroot
# The same Debian release as the base, so that glibc matches.
ARG BUILDER=docker.io/library/rust:1.95-bookworm
ARG FILES=source

FROM ${BUILDER} AS source
WORKDIR /source
COPY . .
# Arranges the files as in an archive.
RUN make install PREFIX=/release/source && install -m 644 LICENSE scripts/release/deb/cluster.toml /release/source/

FROM scratch AS amd64
ADD dist/cluster-host-*-x86_64-unknown-linux-gnu.tar.gz /release/

FROM scratch AS arm64
ADD dist/cluster-host-*-aarch64-unknown-linux-gnu.tar.gz /release/

FROM ${TARGETARCH} AS dist

FROM ${FILES} AS files
# Creates an empty directory.
WORKDIR /empty/cluster-host

FROM ${BASE}
COPY --from=files /release/*/bin/cluster-host /usr/bin/
COPY --from=files /release/*/lib/cluster-host/plugins/*.so /usr/lib/cluster-host/plugins/
COPY --from=files /release/*/cluster.toml /etc/cluster-host/
COPY --from=files /release/*/*LICEN* /release/*/sbom/*.json /usr/share/doc/cluster-host/
# For application images to copy. It can't run here, without a shell.
COPY --chmod=755 deploy/container/cluster-host-entrypoint /usr/bin/
# The user of the container owns only the directories that the daemon writes to. Only root can change the plugins.
COPY --from=files --chown=65532:65532 --chmod=700 /empty/ /run/
COPY --from=files --chown=65532:65532 --chmod=700 /empty/ /var/lib/
# The saved state. The socket of the daemon is in /run/cluster-host.
ENV STATE_DIRECTORY=/var/lib/cluster-host
USER 65532:65532
# Checks that the daemon responds. To check readiness, run `cluster-host ready`.
HEALTHCHECK --interval=30s --timeout=5s --start-period=5s CMD ["/usr/bin/cluster-host", "topologies"]
ENTRYPOINT ["/usr/bin/cluster-host", "run", "--config", "/etc/cluster-host/cluster.toml"]
