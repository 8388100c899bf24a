#!/bin/sh
# The two commands of ZooKeeper's zkServer.sh that a container uses.
case "$*" in
start-foreground | "start-foreground $ZOO_CONF_DIR/zoo.cfg")
    exec /keepright server
    ;;
status | "status $ZOO_CONF_DIR/zoo.cfg")
    ready="$(KEEPRIGHT_JSON=false /keepright ready)" || exit 1
    echo "Mode: ${ready##* }"
    ;;
*)
    echo "zkServer.sh $*: this image supports only start-foreground and status, and reads the" \
        "configuration from its variables or from $ZOO_CONF_DIR/zoo.cfg" >&2
    exit 64
    ;;
esac
