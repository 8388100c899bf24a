# An image that replaces the official ZooKeeper image: the static keepright binary and a few tools.
#   docker build -f deploy/Dockerfile -t keepright:0.1.0 .
#   docker run --rm -p 2181:2181 keepright:0.1.0
# cargo xtask release replaces the stages `build` and `tools` with directories.
# Rust on Alpine builds for musl.
FROM rust:1-alpine AS build
RUN apk add --no-cache build-base
WORKDIR /source
COPY . .
# The build date: --build-arg SOURCE_DATE_EPOCH="$(git log -1 --format=%ct)"
ARG SOURCE_DATE_EPOCH
RUN deploy/static.sh /out && deploy/notices.sh /out/doc && mkdir /empty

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

FROM debian:stable-slim AS tools
RUN apt-get update && apt-get install -y --no-install-recommends busybox curl netcat-openbsd
COPY deploy/image /image
RUN /image/tools.sh /tools

FROM scratch
COPY --from=tools /tools/bin /bin
COPY --from=tools /tools/etc /etc
COPY --from=tools /tools/lib /lib
COPY --from=tools /tools/lib64 /lib64
COPY --from=tools /tools/usr /usr
COPY --from=tools /tools/var /var
COPY --from=build /out/keepright /keepright
COPY --from=build /out/doc /usr/share/doc/keepright
# A new volume inherits the owner of its directory.
COPY --from=build --chown=1000:1000 /empty /conf
COPY --from=build --chown=1000:1000 /empty /data
COPY --from=build --chown=1000:1000 /empty /datalog
COPY --from=build --chown=1000:1000 /empty /tmp
# Compose passes an anonymous volume on only to an image that declares it too.
VOLUME /data /datalog
# As in the official image, the server starts as root, takes over its volumes and becomes user 1000.
ENV PATH=/bin:/ KEEPRIGHT_IMAGE=true KEEPRIGHT_USER=1000
# The variables of the official ZooKeeper image. With ZOO_SERVERS, even if it is empty, the server
# listens on all addresses.
ENV ZOO_CONF_DIR=/conf ZOO_DATA_DIR=/data ZOO_SERVERS=""
# The client port, the UDP peer port, the AdminServer (/live and /ready), and Prometheus metrics.
EXPOSE 2181/tcp 2888/udp 8080/tcp 7000/tcp
HEALTHCHECK --interval=5s --timeout=10s --start-period=60s CMD ["/keepright", "ready"]
ENTRYPOINT ["/keepright"]
CMD ["server"]
