#include "replication/failover/connect/resolver.h"

#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/net/net.h"
#include "replication/util/address.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

#define NAMES_MAX 32u
#define FAILED_AGAIN_MS 1000u

struct name {
  char text[ADDRESS_BYTES]; /* "": free */
  bool busy;                /* a lookup is running, so the entry must not be reused */
  uint64_t ask_at, used_ns;
  struct name_addresses known; /* the last good answer */
  int rc;                      /* of the last lookup */
  char why[400];
};

struct resolver {
  pthread_mutex_t mu;
  pthread_cond_t heard;
  unsigned refs; /* the owner, and each lookup */
  unsigned again_ms;
  struct name name[NAMES_MAX];
};

struct lookup {
  struct resolver *n;
  struct name *name;
};

static void take(struct name_addresses *out, const struct addrinfo *found) {
  *out = (struct name_addresses){0};
  for (; found && out->count < RESOLVER_ADDRESSES; found = found->ai_next) {
    memcpy(&out->at[out->count], found->ai_addr, found->ai_addrlen);
    out->len[out->count++] = found->ai_addrlen;
  }
}

static void unlock_unref(struct resolver *n) {
  bool last = --n->refs == 0;
  pthread_mutex_unlock(&n->mu);
  if (!last) return;
  pthread_cond_destroy(&n->heard);
  pthread_mutex_destroy(&n->mu);
  free(n);
}

static void *lookup_main(void *arg) {
  struct lookup l = *(struct lookup *)arg;
  struct addrinfo *found = NULL;
  free(arg);
  int rc = net_resolve(l.name->text, &found); /* `text` does not change while the entry is busy */
  pthread_mutex_lock(&l.n->mu);
  l.name->rc = rc;
  if (rc)
    dw_error_copy(l.name->why, sizeof l.name->why);
  else
    take(&l.name->known, found);
  l.name->ask_at =
      monotonic_ns() + (rc && l.n->again_ms > FAILED_AGAIN_MS ? FAILED_AGAIN_MS : l.n->again_ms) * NS_PER_MS;
  l.name->busy = false;
  pthread_cond_broadcast(&l.n->heard);
  unlock_unref(l.n);
  if (found) freeaddrinfo(found);
  return NULL;
}

static void look_up(struct resolver *n, struct name *name) { /* mu */
  pthread_t t;
  struct lookup *l = malloc(sizeof *l);
  if (l) *l = (struct lookup){n, name};
  name->busy = true;
  n->refs++;
  if (l && thread_start(&t, lookup_main, l, "dw-lookup") == DW_OK) {
    pthread_detach(t); /* a lookup cannot be cancelled */
    return;
  }
  free(l);
  n->refs--;
  name->busy = false;
  name->rc = DW_NO_MEMORY;
  snprintf(name->why, sizeof name->why, "%.300s: cannot start a thread for the DNS lookup", name->text);
}

/* Returns the entry for `address`, reusing the least recently used one if needed. NULL if all entries are busy. */
static struct name *entry(struct resolver *n, const char *address) { /* mu */
  struct name *old = NULL;
  for (unsigned i = 0; i < NAMES_MAX; i++) {
    struct name *e = &n->name[i];
    if (strcmp(e->text, address) == 0) return e;
    if (!e->busy && (!old || e->used_ns < old->used_ns)) old = e;
  }
  if (old) *old = (struct name){0};
  if (old) snprintf(old->text, sizeof old->text, "%s", address);
  return old;
}

static bool is_number(const struct address *a, struct name_addresses *out) {
  struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICHOST | AI_NUMERICSERV}, *found = NULL;
  if (getaddrinfo(a->host, a->port, &hints, &found)) return false;
  take(out, found);
  freeaddrinfo(found);
  return true;
}

int resolver_find(struct resolver *n, const char *address, unsigned wait_ms, struct name_addresses *out) {
  struct address a;
  int rc = address_parse(address, &a);
  if (rc || is_number(&a, out)) return rc;
  pthread_mutex_lock(&n->mu);
  uint64_t now = monotonic_ns(), until = now + wait_ms * NS_PER_MS;
  struct name *e = entry(n, address);
  if (e) e->used_ns = now;
  if (e && !e->busy && now >= e->ask_at) look_up(n, e);
  while (e && !e->known.count && e->busy && monotonic_ns() < until)
    env_cond_wait(env_posix(), &n->heard, &n->mu, until);
  if (e && e->known.count)
    *out = e->known;
  else if (!e || e->busy)
    rc = dw_fail(DW_TIMEOUT, "%.300s: the DNS lookup has not finished yet", address);
  else
    rc = dw_fail(e->rc ? e->rc : DW_INVALID, "%s", e->rc ? e->why : "the host name resolves to no address");
  pthread_mutex_unlock(&n->mu);
  return rc;
}

struct resolver *resolver_create(unsigned again_ms) {
  struct resolver *n = calloc(1, sizeof *n);
  if (!n) return NULL;
  n->refs = 1;
  n->again_ms = again_ms;
  pthread_mutex_init(&n->mu, NULL);
  pthread_cond_init(&n->heard, NULL);
  return n;
}

void resolver_destroy(struct resolver *n) {
  if (!n) return;
  pthread_mutex_lock(&n->mu);
  unlock_unref(n);
}
