# Sourced by the scripts that test_commands.py generates: functions that run the documented
# commands, and that create the servers and files which the examples assume.

# expect_or_pass PATTERN COMMAND...: runs a command that may exit with code 1 if its output matches.
expect_or_pass() {
    local pattern="$1" code=0
    shift
    "$@" | tee last.log || code=$?
    [ "$code" = 0 ] || { [ "$code" = 1 ] && grep -q "$pattern" last.log; }
}

# briefly COMMAND...: runs a command, and interrupts it after SEARCH_SECONDS as Control-C does.
briefly() {
    local code=0
    timeout --signal INT --kill-after 60 "$SEARCH_SECONDS" "$@" || code=$?
    # Code 124 means that the command was interrupted.
    [ "$code" = 124 ] || return "$code"
}

# until_ready COMMAND...: runs a server until it is ready, and then stops it.
until_ready() {
    # What a single server, a local cluster, the explorer and a watch print when they are ready.
    local ready='serving=true|^servers:.* leader|(explorer|playground) is at|^watching '
    : > server.log
    "$@" >> server.log 2>&1 &
    local server=$!
    until grep -qE "$ready" server.log; do
        kill -0 "$server" || { cat server.log; return 1; }
        sleep 0.1
    done
    kill "$server"
    # Code 143 means that the signal itself ended the server. After a search, the explorer handles
    # the signal and exits with 130.
    wait "$server" || [[ $? =~ ^(130|143)$ ]]
    cat server.log
}

wait_until_healthy() {
    until keepright status 127.0.0.11 > status.log 2>&1; do sleep 0.2; done
}

# Starts an ensemble on 127.0.0.11 to 127.0.0.13, and creates the znodes and files of the examples.
start_examples() {
    local n digest directory
    digest="$(printf super:secret | openssl dgst -sha1 -binary | base64)"
    for n in 1 2 3; do
        mkdir "server-$n"
        cat > "server-$n.cfg" <<END
dataDir=server-$n
admin.serverAddress=127.0.0.1$n
reconfigEnabled=true
DigestAuthenticationProvider.superDigest=super:$digest
server.1=127.0.0.11:2888:3888;127.0.0.11:2181
server.2=127.0.0.12:2888:3888;127.0.0.12:2181
server.3=127.0.0.13:2888:3888;127.0.0.13:2181
END
        keepright server --config "server-$n.cfg" "-Dmyid=$n" --journal "j$n" 2> "server-$n.log" &
    done
    wait_until_healthy
    printf 'create %s text\n' /app /app/config /private | keepright shell 127.0.0.11
    examples_zxid="$(keepright shell 127.0.0.11 stat /private | sed -n 's/^cZxid = //p')"

    mkdir -p backup etc/bash_completion.d tmp usr/local/share/man/man1
    keepright backup server-1 monday.tar.gz
    cp monday.tar.gz backup
    for directory in data survivor var/lib/keepright var/lib/zookeeper; do
        mkdir -p "$directory"
        tar -xzf monday.tar.gz -C "$directory"
    done
    mkdir -p var/log/zookeeper/version-2
    mv var/lib/zookeeper/version-2/log.* var/log/zookeeper/version-2
    echo 'digest super:secret' > super.txt && chmod 600 super.txt
    printf 'dataDir=standalone\nclientPort=2191\nadmin.enableServer=false\n' > zoo.cfg
    check bugs zk962 --save it.json > bugs.log
}
