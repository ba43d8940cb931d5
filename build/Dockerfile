# The image of Piko: `piko` and the programs that it becomes, and nothing else that could be executed. docs/containers.md says how it is
# built, run and checked, docs/dev/decisions/013-an-image-of-nothing-else.md why it is so; script/check-image builds and checks it.
#
#   docker build -f build/Dockerfile -t piko .                              the image
#   docker build -f build/Dockerfile -t piko-demo-service --target demo-service .
#   docker build -f build/Dockerfile --target symbols --output symbols .    the same programs with lines of source, for addr2line
#
# For a build that is the same for ever, name the two images by digest: --build-arg DEBIAN_IMAGE=docker.io/library/debian@sha256:…
ARG SWIFT_IMAGE=docker.io/library/swift:6.3.1-bookworm
ARG DEBIAN_IMAGE=docker.io/library/debian:bookworm-slim

# ---- Programs, with the Swift runtime in them ----
FROM ${SWIFT_IMAGE} AS build
RUN export DEBIAN_FRONTEND=noninteractive && apt-get update -qq \
    && apt-get install -y -qq --no-install-recommends 'libssl-dev=3.0.*' 'liburing-dev=2.3-*' \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /src
# .dockerignore lets in only what the build reads: of Tests the targets, which the package wants to be there.
COPY Package.swift ./
COPY Tests Tests
COPY Sources Sources
# What was compiled is kept between builds, so that a change compiles what depends on it. Lines of source go into /symbols; names of
# functions stay in the programs: without them perf on a slow node shows numbers (docs/tuning.md). They are a third of the size.
RUN --mount=type=cache,target=/src/.build,sharing=locked \
    mkdir -p /programs /demo /symbols \
    && for program in piko piko-supervisor piko-worker piko-agent piko-kubernetes piko-demo-service; do \
        swift build -c release --product "$program" || exit 1; \
        folder=/programs; \
        if [ "$program" = piko-demo-service ]; then folder=/demo; fi; \
        install -m 0755 ".build/release/$program" "/symbols/$program" || exit 1; \
        strip --strip-debug -o "$folder/$program" "/symbols/$program" || exit 1; \
    done

# ---- Everything else that is in the image, from Debian's packages ----
# Does not depend on the stage before, so it is made beside it and kept until a package or the script changes.
FROM ${DEBIAN_IMAGE} AS root
# script/release sets it for cross-built programs. It chooses the libraries, and no step needs an emulator.
ARG ARCHITECTURE=
RUN export DEBIAN_FRONTEND=noninteractive && port="${ARCHITECTURE:-$(dpkg --print-architecture)}" \
    && dpkg --add-architecture "$port" && apt-get update -qq \
    && apt-get install -y -qq --no-install-recommends 'ca-certificates=20*' 'openssl=3.0.*' \
        "libc6:$port=2.36-*" "libgcc-s1:$port=12.2.*" "libssl3:$port=3.0.*" "libstdc++6:$port=12.2.*" \
    && rm -rf /var/lib/apt/lists/*
COPY build/assemble-root /usr/local/sbin/assemble-root
RUN assemble-root make /image
COPY LICENSE /image/usr/share/doc/piko/copyright

# Fails when a program needs what is not there. script/check arm does this for cross-built programs.
FROM root AS checked
COPY --from=build /programs /programs
COPY --from=build /demo /demo
RUN assemble-root check /image /programs/* /demo/*

# ---- Images ----
FROM scratch AS symbols
COPY --from=build /symbols /

FROM scratch AS base
COPY --from=root /image /
# The programs contain liburing.
COPY --from=build /usr/share/doc/liburing-dev/copyright /usr/share/doc/liburing/copyright
ENV PATH=/usr/bin
WORKDIR /
USER 10001:10001
# The server and the agent finish what runs on it. As pid 1 the server also reaps orphans.
STOPSIGNAL SIGTERM

FROM base AS demo-service
LABEL org.opencontainers.image.title="Piko's demo service" \
    org.opencontainers.image.description="An HTTP service that says what it was asked; for trying Piko out." \
    org.opencontainers.image.licenses="MIT"
COPY --from=checked /demo /usr/bin
EXPOSE 3000
ENTRYPOINT ["piko-demo-service"]
CMD ["--listen", ":3000"]

FROM base AS piko
# No health check: it would need a port and a way that only the configuration knows. /health and /ready at the admin port are for
# whoever runs the container.
COPY --from=checked /programs /usr/bin
EXPOSE 8000 8001 8002 8003 8003/udp
ENTRYPOINT ["piko"]
CMD ["--help"]
ARG VERSION=0.13.0
ARG REVISION=unknown
LABEL org.opencontainers.image.title="Piko" \
    org.opencontainers.image.description="A tunnelling gateway: makes services reachable that can only connect outwards." \
    org.opencontainers.image.licenses="MIT" \
    org.opencontainers.image.version="${VERSION}" \
    org.opencontainers.image.revision="${REVISION}"
