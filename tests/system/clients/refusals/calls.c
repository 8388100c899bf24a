/* The driver of the C library. ../test_refusals.py describes its interface. */

#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <zookeeper/zookeeper.h>

static sem_t completed;
static int completion;

static void on_event(zhandle_t *zh, int type, int state, const char *path, void *context) {}

static void on_completion(int code, const void *context) {
    completion = code;
    sem_post(&completed);
}

static int call(zhandle_t *zh, const char *name, const char *path) {
    char child[300];
    struct Stat stat;
    zoo_op_t operations[3];
    zoo_op_result_t results[3];
    snprintf(child, sizeof child, "%s/a", path);
    zoo_check_op_init(&operations[0], path, -1);
    zoo_set_op_init(&operations[1], path, "a", 1, -1, &stat);
    zoo_check_op_init(&operations[2], path, -1);

    if (!strcmp(name, "create")) return zoo_create(zh, child, "a", 1, &ZOO_OPEN_ACL_UNSAFE, 0, NULL, 0);
    if (!strcmp(name, "set")) return zoo_set(zh, path, "a", 1, -1);
    if (!strcmp(name, "watch")) return zoo_exists(zh, path, 1, &stat);
    if (!strcmp(name, "multi")) return zoo_multi(zh, 3, operations, results);
    if (strcmp(name, "async_multi") || zoo_amulti(zh, 3, operations, results, on_completion, NULL)) exit(1);
    sem_wait(&completed);
    return completion;
}

int main(int count, char **roots) {
    sem_init(&completed, 0, 0);
    zoo_set_debug_level(ZOO_LOG_LEVEL_ERROR);
    for (int index = 1; index < count; index++) {
        const char *root = roots[index];
        char held[256], refused[256];
        struct Stat stat;
        snprintf(held, sizeof held, "%s/held", root);
        snprintf(refused, sizeof refused, "%s/refused", root);
        zhandle_t *zh = zookeeper_init(getenv("HOSTS"), on_event, 20000, NULL, NULL, 0);
        if (!zh || zoo_create(zh, held, "", 0, &ZOO_OPEN_ACL_UNSAFE, ZOO_EPHEMERAL, NULL, 0)) return 1;
        const char *outcome = call(zh, strrchr(root, '/') + 1, refused) ? "error" : "silent";
        printf("= %s %s %s\n", root, outcome, zoo_exists(zh, held, 0, &stat) ? "lost" : "kept");
        fflush(stdout);
        zookeeper_close(zh);
    }
    return 0;
}
