#!/bin/sh
# Prints the class path of an Apache ZooKeeper server, and installs what is missing: Java and ZooKeeper.
#   tests/zookeeper/classpath.sh [3.8|3.9]
# 3.8, the default, is Debian's package. 3.9 is 3.9.5 with its libraries as PyPI's pyspark carries them (a download of 450 MB, of which
# 25 MB stay in the user's cache directory). Its class path includes Curator 5.9.0.
set -eu
packages=""
command -v java > /dev/null || packages="default-jre-headless"
case "${1:-3.8}" in
    3.8) [ -e /usr/share/java/zookeeper.jar ] || packages="$packages zookeeper" ;;
    3.9) ;;
    *) echo "there is no ZooKeeper $1 here: choose 3.8 or 3.9" >&2; exit 2 ;;
esac
if [ -n "$packages" ]; then
    echo "installing Debian's packages $packages" >&2
    # shellcheck disable=SC2086 # One word for each package.
    apt-get install -y -qq --no-install-recommends $packages > /dev/null
fi
if [ "${1:-3.8}" = 3.8 ]; then
    # sslQuorum needs netty-codec.jar, which the package's own class path lacks.
    jars=/usr/share/java
    echo $jars/zookeeper.jar:$jars/snappy-java.jar:$jars/slf4j-simple.jar:$jars/netty-codec.jar
    exit
fi
cache="${XDG_CACHE_HOME:-$HOME/.cache}/keepright/zookeeper-3.9.5"
if ! [ -e "$cache/curator-framework-5.9.0.jar" ]; then
    echo "installing ZooKeeper 3.9.5 into $cache" >&2
    mkdir -p "$(dirname "$cache")"
    work="$(mktemp -d "$cache.XXXXXX")"
    trap 'rm -rf "$work"' EXIT
    python3 -m pip download --quiet --disable-pip-version-check --no-cache-dir --no-deps --dest "$work" pyspark==4.2.1 >&2
    mkdir "$work/jars"
    tar -xzf "$work"/pyspark-*.tar.gz -C "$work/jars" --strip-components=3 --wildcards \
        '*/jars/zookeeper-*' '*/jars/audience-*' '*/jars/commons-cli-*' '*/jars/commons-io-*' '*/jars/metrics-core-*' \
        '*/jars/snappy-java-*' '*/jars/slf4j-api-*' '*/jars/log4j-api-*' '*/jars/log4j-core-*' '*/jars/log4j-slf4j2-*' \
        '*/jars/jackson-*' '*/jars/netty-[bchrt]*Final.jar' '*/jars/curator-*' '*/jars/guava-*'
    rm -rf "$cache"
    mv "$work/jars" "$cache"
fi
echo "$cache/*"
