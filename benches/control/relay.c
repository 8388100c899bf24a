/* Delays, limits, reorders and drops the IP packets between the hosts 10.77.N.1.
 *
 * Many kernels lack netem. The standard input is a TUN device, and the argument is a file with the
 * table of links, which servers.py changes during a run. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <math.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/queue.h>
#include <time.h>
#include <unistd.h>

enum { HOSTS = 8, SOURCE_BYTE = 14, TARGET_BYTE = 18 };
/* A link drops a packet that would wait longer than this for its turn. */
static const double QUEUE_S = 0.1;

/* One direction of a link. `loss` and `reorder` are probabilities. */
static volatile struct link {
    double delay_s, bytes_per_s, reorder, late_s, loss, jitter_s;
} *links;

struct packet {
    TAILQ_ENTRY(packet) entry;
    double due;
    int size;
    unsigned char data[1500];
};
/* The packets of each link, by their time of delivery. */
static TAILQ_HEAD(packets, packet) in_flight[HOSTS * HOSTS];

static int link_of(struct packet *packet) {
    return packet->data[SOURCE_BYTE] % HOSTS * HOSTS + packet->data[TARGET_BYTE] % HOSTS;
}

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

/* Sets the time of delivery, or returns 0 for a lost packet. Jitter keeps the order. */
static int admit(struct packet *packet) {
    static double busy_until[HOSTS * HOSTS], last_due[HOSTS * HOSTS];
    int at = link_of(packet);
    struct link link = links[at];
    if (drand48() < link.loss || busy_until[at] > now() + QUEUE_S) return 0;
    busy_until[at] = fmax(busy_until[at], now()) + packet->size / link.bytes_per_s;
    last_due[at] = fmax(last_due[at], busy_until[at] + link.delay_s + drand48() * link.jitter_s);
    packet->due = last_due[at] + (drand48() < link.reorder ? link.late_s : 0);
    return 1;
}

static void receive(void) {
    struct packet *packet = malloc(sizeof *packet);
    packet->size = read(0, packet->data, sizeof packet->data);
    if (packet->size <= TARGET_BYTE || packet->data[0] >> 4 != 4 || !admit(packet)) {
        free(packet);
        return;
    }
    struct packets *queue = &in_flight[link_of(packet)];
    struct packet *before = TAILQ_LAST(queue, packets);
    while (before && before->due > packet->due) before = TAILQ_PREV(before, packets, entry);
    if (before) TAILQ_INSERT_AFTER(queue, before, packet, entry);
    else TAILQ_INSERT_HEAD(queue, packet, entry);
}

static struct packet *earliest(void) {
    struct packet *found = 0;
    for (int at = 0; at < HOSTS * HOSTS; at++) {
        struct packet *first = TAILQ_FIRST(&in_flight[at]);
        if (first && (!found || first->due < found->due)) found = first;
    }
    return found;
}

int main(int count, char **arguments) {
    int table = open(arguments[1], O_RDONLY);
    links = mmap(0, HOSTS * HOSTS * sizeof *links, PROT_READ, MAP_SHARED, table, 0);
    if (links == MAP_FAILED) return 1;
    for (int at = 0; at < HOSTS * HOSTS; at++) TAILQ_INIT(&in_flight[at]);
    srand48(time(0));
    for (;;) {
        struct packet *first = earliest();
        double wait = first ? first->due - now() : 1;
        if (wait > 0) {
            struct timespec timeout = {wait, fmod(wait, 1) * 1e9};
            if (ppoll(&(struct pollfd){0, POLLIN}, 1, &timeout, 0) > 0) receive();
        } else {
            if (write(0, first->data, first->size) < 0) return 1;
            TAILQ_REMOVE(&in_flight[link_of(first)], first, entry);
            free(first);
        }
    }
}
