#!/bin/sh
# Starts a server for kazoo's test suite. The suite's Java flags become options, and its key stores
# become one PEM file.
#   tests/kazoo/suite-server.sh BINARY CONFIG JAAS SUPER_DIGEST KEY.pem CERTIFICATE.pem
#   AUTHORITY.pem
set -eu
umask 077
cat "$5" "$6" > "$2.pem"
exec "$1" server --config "$2" -Dreadonlymode.enabled=true "-Djava.security.auth.login.config=$3" \
    "-Dzookeeper.DigestAuthenticationProvider.superDigest=$4" \
    "-Dzookeeper.ssl.keyStore.location=$2.pem" "-Dzookeeper.ssl.trustStore.location=$7"
