# The image with the compiler, by its digest: the same bytes for everybody. Without access to
# Docker Hub: --build-arg GO_IMAGE=your.mirror/golang:1.26
ARG GO_IMAGE=golang:1.26.10@sha256:cfa27959837144bf4649802ba38e59daffd0dd2a7994aa83daaf113285b0f551

# The compiler runs on the builder's own platform and cross-compiles: emulation
# would only be slower.
FROM --platform=$BUILDPLATFORM ${GO_IMAGE} AS build
WORKDIR /src
COPY . .
ARG TARGETOS TARGETARCH
ARG VERSION= REVISION=
# HTTP/2 is left out: nothing that walpost talks to needs it.
# Code of commands, and of the answer to a scrape, is not inlined: no event passes it on its way through the relay, and the binary has to stay below 25 MB.
RUN --mount=type=cache,target=/go/pkg/mod --mount=type=cache,target=/root/.cache/go-build \
    CGO_ENABLED=0 GOOS=$TARGETOS GOARCH=$TARGETARCH \
    go build -trimpath -tags nethttpomithttp2 \
    -gcflags=-l -gcflags=./internal/setup=-l -gcflags=./internal/config=-l -gcflags=./internal/drill=-l -gcflags=github.com/spf13/...=-l \
    -gcflags=./internal/cli=-l -gcflags=./internal/admin=-l -gcflags=./internal/retention=-l -gcflags=./internal/debezium/connectorconfig=-l \
    -gcflags=./internal/debezium/takeover=-l -gcflags=go.yaml.in/...=-l -gcflags=net/http=-l \
    -gcflags=google.golang.org/protobuf/...=-l -gcflags=github.com/prometheus/procfs/...=-l -gcflags=github.com/prometheus/common/...=-l \
    -gcflags=./internal/debezium/start=-l -gcflags=./internal/keystore=-l -gcflags=software.sslmate.com/...=-l -gcflags=golang.org/x/oauth2/...=-l \
    -gcflags=golang.org/x/text/...=-l -gcflags=github.com/dlclark/regexp2/syntax=-l -gcflags=archive/zip=-l -gcflags=log/slog=-l \
    -ldflags "-s -w -funcalign=16 -X main.version=$VERSION -X main.revision=$REVISION" \
    -o /out/walpost ./cmd/walpost && .ci/licenses > /out/LICENSES && mkdir -p -m 1777 /out/root/tmp

# Nothing but the binary, the certificate authorities and a /tmp for what is compared with Kafka: no
# shell, no home, no file that a user id would have to own, so any id does (OpenShift gives random
# ones). Times are UTC, so there is no time zone database.
FROM scratch
COPY --from=build /out/root /
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY --from=build /src/LICENSE /LICENSE
COPY --from=build /out/LICENSES /LICENSES
COPY --from=build /out/walpost /walpost
WORKDIR /
USER 65532:65532
# Probes and metrics.
EXPOSE 8642
ENTRYPOINT ["/walpost"]
CMD ["run"]
