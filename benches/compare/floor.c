/* The least work that one of three Zab servers can do for the load of paced.py.
 *
 * Like keepright, it has an event loop and a thread that flushes the log with direct I/O. It has no
 * tree, sessions, encryption, heartbeats, retransmission or recovery. Server 1 is the leader.
 *
 * Usage: floor DIRECTORY ID CLIENT_PORT PEER_ADDRESS PEER_PORT_1 PEER_PORT_2 PEER_PORT_3 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <assert.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

enum { SERVERS = 3, LEADER = 0, BLOCK = 4096, LOG_BLOCKS = 1024, MAX_WRITES = 1 << 16, BATCH = 64 };
/* The sizes of a setData and of its response, including their lengths. */
enum { REQUEST_BYTES = 125, RESPONSE_BYTES = 88 };

struct write {
    int server, connection;
    char value[100];
};
/* `position` is the leader's commit point or a follower's acknowledgement. */
struct message {
    long from, position, count;
    struct write writes[BATCH];
};

static int me, peers, log_file, saved_event;
static struct sockaddr_in addresses[SERVERS];
static _Alignas(BLOCK) char block[BLOCK];
static struct write history[MAX_WRITES];
static struct message outgoing;
static _Atomic long appended, saved;
static long positions[SERVERS];
static sem_t unsaved;

static void *write_log(void *unused) {
    while (sem_wait(&unsaved) == 0) {
        long last = appended, index = last * sizeof *history / BLOCK % LOG_BLOCKS;
        if (last == saved) continue;
        if (pwrite(log_file, block, BLOCK, index * BLOCK) < 0 || fdatasync(log_file)) abort();
        saved = last;
        eventfd_write(saved_event, 1);
    }
    return unused;
}

static void send_outgoing(void) {
    size_t size = (char *)&outgoing.writes[outgoing.count] - (char *)&outgoing;
    for (int to = 0; to < SERVERS; to++)
        if ((to == LEADER) != (me == LEADER))
            sendto(peers, &outgoing, size, 0, (void *)&addresses[to], sizeof *addresses);
    outgoing.count = 0;
}

/* The leader proposes the write, and a follower forwards it. */
static void submit(struct write write) {
    if (me == LEADER) history[appended++ % MAX_WRITES] = write;
    outgoing.writes[outgoing.count++] = write;
    if (outgoing.count == BATCH) send_outgoing();
}

static void respond(int connection) {
    /* Byte 10 is a part of the zxid, and gives a new session a timeout above zero. */
    static const char response[RESPONSE_BYTES] = {[3] = RESPONSE_BYTES - 4, [10] = 100};
    send(connection, response, sizeof response, MSG_NOSIGNAL);
}

static void on_peer(void) {
    struct message message;
    if (recv(peers, &message, sizeof message, 0) <= 0) abort();
    positions[message.from] = message.position;
    for (int index = 0; index < message.count; index++) {
        if (me == LEADER) submit(message.writes[index]);
        else history[appended++ % MAX_WRITES] = message.writes[index];
    }
}

static void on_client(int connection) {
    char requests[BATCH * REQUEST_BYTES];
    ssize_t size = recv(connection, requests, sizeof requests, 0);
    if (size == 4) { /* This is the command srvr. */
        const char *mode = me == LEADER ? "Mode: leader\n" : "Mode: follower\n";
        send(connection, mode, strlen(mode), MSG_NOSIGNAL);
    }
    if (size <= 4) close(connection);
    else if (size < REQUEST_BYTES) respond(connection); /* A session begins or ends. */
    for (; size >= REQUEST_BYTES; size -= REQUEST_BYTES) submit((struct write){me, connection});
}

static void end_iteration(void) {
    static long committed, queued;
    positions[me] = saved;
    for (;; committed++) {
        int copies = 0;
        for (int id = 0; id < SERVERS; id++) copies += positions[id] > committed;
        if (me == LEADER ? copies <= SERVERS / 2 : positions[LEADER] == committed) break;
        struct write *write = &history[committed % MAX_WRITES];
        if (write->server == me) respond(write->connection);
    }
    long position = me == LEADER ? committed : positions[me];
    if (outgoing.count || outgoing.position < position) {
        outgoing.position = position;
        send_outgoing();
    }
    if (queued < appended) sem_post(&unsaved);
    queued = appended;
}

static struct sockaddr_in address(const char *host, const char *port) {
    return (struct sockaddr_in){AF_INET, htons(atoi(port)), {inet_addr(host)}};
}

static int bound(int kind, struct sockaddr_in address) {
    int descriptor = socket(AF_INET, kind, 0);
    if (bind(descriptor, (void *)&address, sizeof address)) abort();
    return descriptor;
}

static void watch(int poll, int source, int flags) {
    epoll_ctl(poll, EPOLL_CTL_ADD, source, &(struct epoll_event){EPOLLIN | flags, {.fd = source}});
}

int main(int count, char **arguments) {
    assert(count == 5 + SERVERS);
    outgoing.from = me = atoi(arguments[2]) - 1;
    log_file = open(arguments[1], O_TMPFILE | O_RDWR | O_DIRECT, 0600);
    for (int index = 0; index < LOG_BLOCKS; index++)
        if (write(log_file, block, BLOCK) < 0) abort();
    for (int id = 0; id < SERVERS; id++) addresses[id] = address(arguments[4], arguments[5 + id]);
    peers = bound(SOCK_DGRAM, addresses[me]);
    setsockopt(peers, SOL_SOCKET, SO_RCVBUFFORCE, &(int){8 << 20}, sizeof(int));
    int clients = bound(SOCK_STREAM, address("127.0.0.1", arguments[3]));
    setsockopt(clients, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    listen(clients, BATCH);
    saved_event = eventfd(0, 0);
    sem_init(&unsaved, 0, 0);
    pthread_create(&(pthread_t){0}, 0, write_log, 0);

    int poll = epoll_create1(0);
    watch(poll, peers, 0);
    watch(poll, clients, 0);
    watch(poll, saved_event, EPOLLET);
    for (;; end_iteration()) {
        struct epoll_event events[BATCH];
        int ready = epoll_wait(poll, events, BATCH, -1);
        for (int index = 0; index < ready; index++) {
            int source = events[index].data.fd;
            if (source == peers) on_peer();
            else if (source == clients) watch(poll, accept(clients, 0, 0), 0);
            else if (source != saved_event) on_client(source);
        }
    }
}
