# An image that holds nothing but keepright: one static binary, which runs as a user without rights.
#   docker build -f deploy/Dockerfile -t keepright .
#   docker run --rm keepright --help
# Alpine's Rust builds for musl.
FROM rust:1-alpine AS build
RUN apk add --no-cache build-base
WORKDIR /source
COPY . .
# The moment that the program names as its date: --build-arg SOURCE_DATE_EPOCH="$(git log -1 --format=%ct)"
ARG SOURCE_DATE_EPOCH
RUN deploy/static.sh /out \
    && mkdir /data && chown 10001:10001 /data

# The checker, for jobs on many machines (deploy/kubernetes/simulate.yaml): --target check
FROM rust:1-slim AS build-check
WORKDIR /source
COPY . .
RUN cargo install --locked --root /out --path models

FROM debian:stable-slim AS check
COPY --from=build-check /out/bin/check /usr/local/bin/
USER 10001:10001
CMD ["check", "--help"]

FROM scratch
COPY --from=build /out/keepright /keepright
# For a volume that is mounted here first: it takes over the owner.
COPY --from=build --chown=10001:10001 /data /data
USER 10001:10001
VOLUME /data
# Clients, the servers' own UDP port, the AdminServer with /live and /ready, and Prometheus.
EXPOSE 2181/tcp 2888/udp 8080/tcp 7000/tcp
ENTRYPOINT ["/keepright"]
CMD ["server", "--config", "/config/zoo.cfg"]
