# Sourced by solr.sh and kafka.sh. It installs Solr in the folder SOLR, selects the Java that Solr
# needs, and sets PYTHON to an interpreter with kazoo.
. "$(dirname "$0")/../clients/setup.sh"
. "$HERE/../kazoo/setup.sh"
conda solr apache-solr=10.0.0 openjdk=21
export SOLR="$PREFIX/libexec/apache-solr" JAVA_HOME="$PREFIX/lib/jvm"
export PATH="$JAVA_HOME/bin:$PATH" PYTHONPATH="$HERE:$HERE/../clients:$HERE/../kazoo"
# These processes are too short-lived to benefit from the optimizing compiler.
export JAVA_TOOL_OPTIONS="-XX:TieredStopAtLevel=1"
