# The image with the compiler, by its digest: the same bytes for everybody. Without access to
# Docker Hub: --build-arg GO_IMAGE=your.mirror/golang:1.26
ARG GO_IMAGE=golang:1.26.11@sha256:957952ae74dc010608717144399a59a2c6e82ea03d63be1c7ff6577c5a135f93

# The compiler runs on the builder's own platform and cross-compiles: emulation
# would only be slower.
FROM --platform=$BUILDPLATFORM ${GO_IMAGE} AS build
WORKDIR /src
COPY . .
ARG TARGETOS TARGETARCH
ARG VERSION= REVISION=
RUN --mount=type=cache,target=/go/pkg/mod --mount=type=cache,target=/root/.cache/go-build \
    GOOS=$TARGETOS GOARCH=$TARGETARCH .ci/build /out/walpost "$VERSION" "$REVISION" && \
    .ci/licenses > /out/LICENSES && mkdir -p -m 1777 /out/root/tmp

# Nothing but the binary, the certificate authorities and a /tmp for what is compared with Kafka: no
# shell, no home, no file that a user id would have to own, so any id does (OpenShift gives random
# ones). The binary has its own time zone database.
# .ci/image builds the same image for a release: change both together.
FROM scratch
ARG VERSION= REVISION=
LABEL org.opencontainers.image.title="walpost"
LABEL org.opencontainers.image.description="Publishes a PostgreSQL outbox to Kafka from the WAL"
LABEL org.opencontainers.image.licenses="Apache-2.0"
LABEL org.opencontainers.image.source="https://github.com/walpost/walpost"
LABEL org.opencontainers.image.version="$VERSION"
LABEL org.opencontainers.image.revision="$REVISION"
COPY --from=build /out/root /
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY --from=build /src/LICENSE /LICENSE
COPY --from=build /out/LICENSES /LICENSES
COPY --from=build /out/walpost /walpost
WORKDIR /
USER 65532:65532
# Probes and metrics.
EXPOSE 8642
# Liveness only: an outage of Kafka or PostgreSQL is no reason to restart the relay.
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s --retries=3 CMD ["/walpost", "probe"]
ENTRYPOINT ["/walpost"]
CMD ["run"]
