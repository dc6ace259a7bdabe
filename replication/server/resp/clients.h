/* The list of all of a server's connections: ids, names and --max-clients. */
#ifndef DW_RESP_CLIENTS_H
#define DW_RESP_CLIENTS_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define ROUTED_ID_MIN (1ull << 48) /* routers choose IDs from here on, which a node's counter does not reach */
#define NAME_MAX_BYTES 4096u       /* for each client_label */

struct conn;
struct resp_loop;
struct resp_server;

enum client_label { LABEL_NAME, LABEL_LIBRARY, LABEL_LIBRARY_VERSION, CLIENT_LABELS }; /* CLIENT SETNAME and SETINFO */

struct clients {
  atomic_uint_fast64_t last_id;
  pthread_mutex_t mu; /* guards the fields below */
  struct conn *head;
  uint32_t count, routed;   /* all connections, and those among them that have an ID from a router */
  uint64_t total, rejected; /* since the server started */
};

/* Any thread. */
uint64_t clients_next_id(struct resp_server *);
uint32_t clients_count(struct resp_server *);
bool clients_would_fill(struct resp_server *, uint64_t more); /* true if so many more would leave no free slot */
unsigned clients_blocked(struct resp_server *);
bool client_is_blocked(const struct conn *); /* requires clients.mu, except on the connection's loop */

/* On the connection's loop. */
bool clients_add(struct conn *); /* false: there are too many clients, and the caller must refuse this one */
void clients_set_routed_id(struct conn *, uint64_t id,
                           bool listens); /* all connections of a router's client share it */
void clients_set_probe(struct conn *);
void clients_remove(struct conn *);
/* Copies the text; an empty one removes the label. Returns DW_OK or DW_NO_MEMORY. */
int clients_set_label(struct conn *, enum client_label, const void *text, size_t n);
void clients_show(struct conn *);              /* updates conn.shown, which other loops read */
void clients_close_killed(struct resp_loop *); /* call after a wake-up */

#endif
