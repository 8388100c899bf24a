# Sourced after tests/clients/setup.sh. It sets C_CLIENT to ZooKeeper's C command line with SASL and
# TLS. Debian's binary has neither, so this builds Debian's source package.
needs /usr/include/sasl/sasl.h libsasl2-dev
needs /usr/include/openssl/ssl.h libssl-dev
needs /usr/share/doc/libsasl2-modules-gssapi-mit libsasl2-modules-gssapi-mit
needs /usr/bin/cmake cmake make g++
export C_CLIENT="$CACHE/c-client/cli"
[ -e "$C_CLIENT" ] || (
    echo "building ZooKeeper's C client in $CACHE/c-client"
    rm -rf "$CACHE/c-client"
    mkdir -p "$CACHE/c-client/sources" "$CACHE/c-client/lists/partial"
    cd "$CACHE/c-client"
    # A private copy of the package lists leaves the system's configuration unchanged.
    sed 's/^Types: deb$/Types: deb-src/' /etc/apt/sources.list.d/debian.sources > sources/debian.sources
    apt() {
        apt-get -qq -o Dir::Etc::SourceList=/dev/null -o "Dir::Etc::SourceParts=$PWD/sources" \
            -o "Dir::State::Lists=$PWD/lists" -o "Dir::Cache=$PWD" -o APT::Sandbox::User=root "$@"
    }
    apt update
    apt source --download-only zookeeper
    tar -xf zookeeper_*.orig.tar.?z --strip-components=1
    source="$PWD/zookeeper-client/zookeeper-client-c"
    jute="$PWD/zookeeper-jute/src/main/resources/zookeeper.jute"
    mkdir -p "$source/generated"
    (cd "$source/generated" && java -cp "$CLASSPATH" org.apache.jute.compiler.generated.Rcc -l c "$jute")
    # Version 3.8.0 calls FIPS_mode for a log line, and OpenSSL 3 no longer has that function.
    { cmake -S "$source" -B . -DWANT_CPPUNIT=OFF -DCMAKE_C_FLAGS='-D"FIPS_mode()=0"' && make cli; } \
        > build.log 2>&1 || { cat build.log; exit 1; }
)
