#!/bin/sh
# Runs `keepright shell` with the options of ZooKeeper's zkCli.sh.
server=
timeout=
while :; do
    case "${1-}" in
    -server) server="--server=${2:?needs the servers}" && shift ;;
    -timeout) timeout="--timeout=$(((${2:?needs a time in ms} + 999) / 1000))" && shift ;;
    -waitforconnection) ;; # The shell always waits.
    *) break ;;
    esac
    shift
done
exec /keepright shell ${server:+"$server"} ${timeout:+"$timeout"} "$@"
