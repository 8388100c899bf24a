/* The driver of ZooKeeper's C client. __init__.py describes its input and its output. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <zookeeper/zookeeper.h>

enum { MAX_SESSIONS = 1 << 16 };

struct request {
    long session, id;
};

static void on_state(zhandle_t *handle, int type, int state, const char *path, void *session) {
    const char *name = state == ZOO_CONNECTED_STATE         ? "connected"
                       : state == ZOO_EXPIRED_SESSION_STATE ? "expired"
                                                            : "disconnected";
    printf("%ld %s\n", (long)session, name);
}

static void on_event(zhandle_t *handle, int type, int state, const char *path, void *session) {
    if (type != ZOO_SESSION_EVENT) printf("%ld event %s\n", (long)session, path);
}

static void respond(int error, int value, const struct request *request) {
    const char *outcome = error ? "failed" : "done";
    printf("%ld %s %ld %d\n", request->session, outcome, request->id, error ? error : value);
    free((void *)request);
}

static void on_read(int error, const char *data, int n, const struct Stat *s, const void *request) {
    respond(error, 0, request);
}

static void on_write(int error, const char *path, const void *request) {
    respond(error, 0, request);
}

static void on_exists(int error, const struct Stat *stat, const void *request) {
    respond(error == ZNONODE ? ZOK : error, error ? -1 : stat->version, request);
}

static int submit(zhandle_t *handle, char *command, char *path, struct request *request) {
    static const char data[100];
    if (!strcmp(command, "read")) return zoo_aget(handle, path, 0, on_read, request);
    if (!strcmp(command, "watch"))
        return zoo_awexists(handle, path, on_event, (void *)request->session, on_exists, request);
    return zoo_acreate(handle, path, data, sizeof data, &ZOO_OPEN_ACL_UNSAFE, ZOO_SEQUENCE,
                       on_write, request);
}

int main(void) {
    static zhandle_t *handles[MAX_SESSIONS];
    long session, id;
    char command[16], argument[256];
    setlinebuf(stdout);
    zoo_set_debug_level(ZOO_LOG_LEVEL_WARN);
    zoo_deterministic_conn_order(1);
    while (scanf("%ld %ld %15s %255s", &session, &id, command, argument) == 4) {
        if (session >= MAX_SESSIONS) return 1;
        if (!strcmp(command, "open")) {
            handles[session] = zookeeper_init(argument, on_state, id, 0, (void *)session, 0);
        } else if (!strcmp(command, "close")) {
            zookeeper_close(handles[session]);
        } else {
            struct request *request = malloc(sizeof *request);
            *request = (struct request){session, id};
            int error = submit(handles[session], command, argument, request);
            if (error) respond(error, 0, request);
        }
    }
}
