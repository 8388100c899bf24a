#!/bin/sh
# ZooKeeper 3.8.0 as packaged by Debian 12 (libzookeeper-java 3.8.0-11+deb12u2): the class path of
# zookeeper.jar includes Netty's TLS handler, but not the jar with its superclass.
#
# Debian's start scripts put only zookeeper.jar on the class path, and its manifest names the other
# jars. The manifest omits netty-codec.jar, although the package's dependencies install it. Loading
# `SslHandler`, on which ZooKeeper's TLS support depends, prints:
#
#   java.lang.NoClassDefFoundError: io/netty/handler/codec/ByteToMessageDecoder
#
# Workaround: Add /usr/share/java/netty-codec.jar to CLASSPATH in /etc/zookeeper/conf/environment.
#
# Requires a JDK 17 or later, Python and apt for Debian 12. The script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
cd "$dir"
apt-get download libzookeeper-java=3.8.0-11+deb12u2 libnetty-java=1:4.1.48-7+deb12u2 > log 2>&1
for package in ./*.deb; do
    dpkg-deb -x "$package" root
done

# The manifest has absolute paths. This maps them to the unpacked packages.
listed="$(python3 - <<'PYTHON'
import re
import zipfile

manifest = zipfile.ZipFile("root/usr/share/java/zookeeper.jar").read("META-INF/MANIFEST.MF")
unfolded = re.sub(r"\r?\n ", "", manifest.decode())
print(":".join("root" + jar for jar in re.search(r"Class-Path: (.*)", unfolded)[1].split()))
PYTHON
)"
cat > Load.java <<'JAVA'
/** Loads Netty's TLS handler, and prints the outcome. */
public class Load {
    public static void main(String[] arguments) throws Exception {
        try {
            Class.forName("io.netty.handler.ssl.SslHandler", false, Load.class.getClassLoader());
            System.out.println("loaded");
        } catch (NoClassDefFoundError error) {
            System.out.println(error);
        }
    }
}
JAVA
packaged="$(java -cp "$listed" Load.java)"
repaired="$(java -cp "$listed:root/usr/share/java/netty-codec.jar" Load.java)"
echo "with the jars of the manifest: $packaged"
echo "with netty-codec.jar too: $repaired"
[ "$packaged" = "java.lang.NoClassDefFoundError: io/netty/handler/codec/ByteToMessageDecoder" ]
[ "$repaired" = loaded ]
