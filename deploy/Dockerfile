# An image that contains only the static keepright binary, which runs as an unprivileged user.
#   docker build -f deploy/Dockerfile -t keepright:0.1.0 .
#   docker run --rm -p 2181:2181 keepright:0.1.0
# cargo xtask release replaces the stage `build` with a directory that has the binary.
# Rust on Alpine builds for musl.
FROM rust:1-alpine AS build
RUN apk add --no-cache build-base
WORKDIR /source
COPY . .
# The build date: --build-arg SOURCE_DATE_EPOCH="$(git log -1 --format=%ct)"
ARG SOURCE_DATE_EPOCH
RUN deploy/static.sh /out && mkdir /empty

# The checker, for distributed jobs (simulate.yaml and search.yaml in deploy/kubernetes).
#   docker build -f deploy/Dockerfile --target check -t keepright-check:0.1.0 .
#   docker run --rm keepright-check:0.1.0 check run zab --writes 1
FROM rust:1-slim AS build-check
WORKDIR /source
COPY . .
RUN cargo install --locked --root /out --path models/check --features distributed
RUN cargo install --locked --root /out --path models/check-server --features distributed

FROM debian:stable-slim AS check
COPY --from=build-check /out/bin/check /out/bin/check-server /usr/local/bin/
USER 10001:10001
CMD ["check", "--help"]

FROM scratch
COPY --from=build /out/keepright /keepright
# A new volume inherits the owner of its directory. /datalog is used only if a volume is mounted.
COPY --from=build --chown=10001:10001 /empty /data
COPY --from=build --chown=10001:10001 /empty /datalog
COPY --from=build --chown=10001:10001 /empty /tmp
ENV PATH=/
USER 10001:10001
VOLUME /data
# The variables of the official ZooKeeper image. With ZOO_SERVERS, even if it is empty, the server
# listens on all addresses.
ENV ZOO_CONF_DIR=/conf ZOO_DATA_DIR=/data ZOO_SERVERS=""
# The client port, the UDP peer port, the AdminServer (/live and /ready), and Prometheus metrics.
EXPOSE 2181/tcp 2888/udp 8080/tcp 7000/tcp
HEALTHCHECK --interval=5s --timeout=10s --start-period=60s CMD ["/keepright", "ready"]
ENTRYPOINT ["/keepright"]
CMD ["server"]
