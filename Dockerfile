# The Holdfast image contains only a static binary and a CA bundle. `--target ubi` builds on Red Hat's UBI instead.
# `--target minio` builds the drop-in replacement for MinIO's images (docs/minio.md), which adds a shell, curl and mc.
# `make image` builds the default image and that one with the local compiler, without pulling anything.
#
#   docker build -t holdfast:dev --build-arg VERSION=0.4.0 --build-arg REVISION="$(git rev-parse HEAD)" .
#   docker run -p 9000:9000 holdfast:dev dev
#   docker run --read-only --user 123456:0 --cap-drop ALL -v holdfast:/data -p 9000:9000 \
#     -e HOLDFAST_ROOT_ACCESS_KEY=root -e HOLDFAST_ROOT_SECRET_KEY="$(openssl rand -hex 24)" holdfast:dev
#
# The base images are pinned by version tag, which their publishers may rebuild. For a reproducible build, pin them by
# digest: --build-arg RUST_IMAGE=docker.io/library/rust@sha256:… (`docker buildx imagetools inspect TAG`).

ARG RUST_IMAGE=docker.io/library/rust:1.100.1-slim-bookworm
ARG DEBIAN_IMAGE=docker.io/library/debian:13.1-slim
ARG UBI_IMAGE=registry.access.redhat.com/ubi9/ubi-micro:9.6

FROM ${RUST_IMAGE} AS build
# jemalloc is built with configure and make; the base image has a C compiler but not make.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates make && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY rust-toolchain.toml Cargo.toml Cargo.lock build.rs LICENSE ./
COPY src src
COPY wire wire
COPY cluster cluster
COPY replica replica
COPY gateway gateway
COPY text text
COPY tls tls
COPY logging logging
COPY console console
COPY tests tests
COPY fuzz fuzz
COPY docs/configuration.md docs/configuration.md
COPY packaging packaging
ARG PROFILE=dist
ARG REVISION=unknown
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/target \
    BUILD_COMMIT="$REVISION" CARGO_TARGET_DIR=/target packaging/image root /out

FROM ${DEBIAN_IMAGE} AS minio-tools
WORKDIR /src
COPY .ci/debian .ci/debian
COPY packaging/minio packaging/minio
RUN apt-get update && packaging/minio/stage /out

# Like MinIO's image, this one runs as root, exposes one port and has no health check, which would fail in an init step.
FROM scratch AS minio
COPY --from=minio-tools /out /
COPY --from=build /out/authorities /
COPY --from=build /out/program/licenses /licenses
COPY --from=build /out/program/usr/bin/holdfast /usr/bin/holdfast
ARG VERSION=0.0.0
ARG REVISION=unknown
LABEL org.opencontainers.image.title="holdfast" \
      org.opencontainers.image.description="Holdfast with MinIO's command line, a shell, curl and mc; see /licenses/NOTICE" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}" \
      org.opencontainers.image.licenses="Apache-2.0 AND AGPL-3.0-or-later AND LicenseRef-Debian-packages" \
      org.opencontainers.image.source="https://github.com/holdfast-s3/holdfast"
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin MC_CONFIG_DIR=/tmp/.mc
# Lets `docker exec … holdfast` find the admin API, which leaves port 9001 to the console in this mode.
ENV HOLDFAST_ADMIN=http://127.0.0.1:9701
VOLUME /data
EXPOSE 9000
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/bin/docker-entrypoint.sh"]

FROM ${UBI_IMAGE} AS ubi
ARG VERSION=0.0.0
ARG REVISION=unknown
LABEL name="holdfast" vendor="Holdfast" version="${VERSION}" release="${REVISION}" \
      summary="S3 for Kubernetes and OpenShift" \
      description="S3 for Kubernetes and OpenShift that never acknowledges what it could lose" \
      io.k8s.display-name="Holdfast" \
      io.k8s.description="S3 for Kubernetes and OpenShift that never acknowledges what it could lose" \
      io.openshift.tags="s3,object-storage" \
      org.opencontainers.image.title="holdfast" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.source="https://github.com/holdfast-s3/holdfast"
COPY --from=build /out/program /
COPY --from=build /out/authorities/etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt
COPY --from=build --chown=1001:0 /out/data /
ENV HOLDFAST_DATA=/data
WORKDIR /data
USER 1001:0
EXPOSE 9000 9001 9002 9003 9004
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s --retries=3 CMD ["/usr/bin/holdfast", "health"]
ENTRYPOINT ["/usr/bin/holdfast"]
CMD ["server"]

FROM scratch AS final
ARG VERSION=0.0.0
ARG REVISION=unknown
LABEL org.opencontainers.image.title="holdfast" \
      org.opencontainers.image.description="S3 for Kubernetes and OpenShift that never acknowledges what it could lose" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.source="https://github.com/holdfast-s3/holdfast"
COPY --from=build /out/program /
COPY --from=build /out/authorities /
COPY --from=build --chown=1001:0 /out/data /
ENV HOLDFAST_DATA=/data
WORKDIR /data
USER 1001:0
EXPOSE 9000 9001 9002 9003 9004
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s --retries=3 CMD ["/usr/bin/holdfast", "health"]
ENTRYPOINT ["/usr/bin/holdfast"]
CMD ["server"]
