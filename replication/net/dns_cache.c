/* See dns_cache.h. */
#include "replication/net/dns_cache.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/util/address.h"
#include "wal/base/minmax.h"
#include "wal/base/process/fork_guard.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

#define FAILURE_MAX_AGE_MS 1000u
#define RETRY_MAX_MS 50u

struct name {
  char host[ADDRESS_HOST_BYTES];
  uint64_t began_ms, ended_ms, took_ms, used_ms;
  uint64_t missing_ms;     /* since when all lookups have said that the name does not exist, or 0 */
  const char *why;         /* static text */
  int rc;                  /* of the last lookup */
  struct dns_answer known; /* the last good answer */
  bool busy;               /* a lookup is running, so `host` must not change */
};

/* Guarded by fork_guard_lock. */
static struct name names[DNS_NAMES];
static unsigned name_count, forks_seen;

/* ---- lookups --------------------------------------------------------------------------------------- */

static void finish_lookup(struct name *name, const struct dns_answer *found, int rc, bool missing, const char *why) {
  fork_guard_lock();
  if (rc == DW_OK) name->known = *found;
  name->rc = rc;
  name->why = why;
  name->ended_ms = monotonic_ms();
  name->took_ms = name->ended_ms - name->began_ms;
  if (!missing)
    name->missing_ms = 0;
  else if (!name->missing_ms)
    name->missing_ms = name->ended_ms;
  else if (name->ended_ms - name->missing_ms >= DNS_DELETED_MS)
    name->known.count = 0;
  name->busy = false;
  fork_guard_unlock();
}

static void *lookup_main(void *arg) {
  struct name *name = arg;
  struct addrinfo *list = NULL;
  struct dns_answer found = {0};
  const int err = getaddrinfo(name->host, "0", &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &list);
  for (const struct addrinfo *a = err ? NULL : list; a && found.count < DNS_ADDRESSES; a = a->ai_next)
    if (a->ai_family == AF_INET || a->ai_family == AF_INET6)
      memcpy(&found.at[found.count++], a->ai_addr, least(a->ai_addrlen, sizeof found.at[0]));
  if (!err) freeaddrinfo(list);
  const int failure = err == EAI_MEMORY ? DW_NO_MEMORY : DW_INVALID;
  finish_lookup(name, &found, found.count ? DW_OK : failure, err == EAI_NONAME,
                err ? gai_strerror(err) : "the host name resolves to no address");
  return NULL;
}

static void start_lookup(struct name *name) {
  pthread_t thread;
  if (thread_start(&thread, lookup_main, name, "dw-lookup") == DW_OK)
    pthread_detach(thread); /* a lookup cannot be canceled */
  else
    finish_lookup(name, NULL, DW_NO_MEMORY, false, "cannot start a thread for the DNS lookup");
}

/* ---- the cache ------------------------------------------------------------------------------------- */

/* Names without an answer go first, so that mistyped names do not push out those that work. */
static bool evicts_before(const struct name *a, const struct name *b) {
  if (!a->known.count != !b->known.count) return !a->known.count;
  return a->used_ms < b->used_ms;
}

/* Returns NULL if the host is new and all entries are busy. */
static struct name *entry_for(const char *host) {
  struct name *spare = NULL;
  if (forks_seen != fork_guard_count) { /* the parent's threads do not exist here */
    forks_seen = fork_guard_count;
    for (unsigned i = 0; i < name_count; i++) names[i].busy = false;
  }
  for (struct name *e = names; e < names + name_count; e++) {
    if (strcmp(e->host, host) == 0) return e;
    if (!e->busy && (!spare || evicts_before(e, spare))) spare = e;
  }
  if (name_count < DNS_NAMES) spare = &names[name_count++];
  if (!spare) return NULL;
  *spare = (struct name){0};
  snprintf(spare->host, sizeof spare->host, "%s", host);
  return spare;
}

static bool needs_lookup(const struct name *e, struct dns_policy policy, uint64_t now_ms) {
  const uint64_t max_age_ms = e->rc ? least(policy.max_age_ms, FAILURE_MAX_AGE_MS) : policy.max_age_ms;
  return !e->busy && (!e->ended_ms || now_ms - e->ended_ms >= max_age_ms);
}

static bool must_wait(const struct name *e, struct dns_policy policy, uint64_t now_ms) {
  return e->busy && (!e->known.count || greatest(now_ms - e->began_ms, e->took_ms) < policy.patience_ms);
}

static int find_name(const char *address, const char *host, struct dns_policy policy, struct dns_answer *out) {
  const char *why = "the DNS lookup has not finished yet";
  int rc = DW_WOULD_BLOCK;
  fork_guard_lock();
  const uint64_t now_ms = monotonic_ms();
  struct name *e = entry_for(host);
  const bool starts = e && needs_lookup(e, policy, now_ms);
  if (e) e->used_ms = now_ms;
  if (starts) {
    e->busy = true;
    e->began_ms = now_ms;
  }
  if (!e || must_wait(e, policy, now_ms)) {
    out->retry_ms = e ? (unsigned)least(1 + (now_ms - e->began_ms) / 4, RETRY_MAX_MS) : RETRY_MAX_MS;
  } else if (e->known.count) {
    *out = e->known;
    rc = DW_OK;
  } else {
    rc = e->rc;
    why = e->why;
  }
  fork_guard_unlock();
  if (starts) start_lookup(e);
  return rc ? dw_fail(rc, "%.300s: %s", address, why) : DW_OK;
}

/* Returns false if the host is a name. */
static bool find_numeric(const char *host, struct dns_answer *out) {
  union dns_address v4 = {.v4 = {.sin_family = AF_INET}}, v6 = {.v6 = {.sin6_family = AF_INET6}};
  if (inet_pton(AF_INET6, host[0] ? host : "::1", &v6.v6.sin6_addr) == 1) out->at[out->count++] = v6;
  if (inet_pton(AF_INET, host[0] ? host : "127.0.0.1", &v4.v4.sin_addr) == 1) out->at[out->count++] = v4;
  return out->count;
}

int dns_find(const char *address, struct dns_policy policy, struct dns_answer *out) {
  struct address a;
  out->count = 0;
  int rc = address_parse(address, &a);
  if (rc == DW_OK && !find_numeric(a.host, out)) rc = find_name(address, a.host, policy, out);
  if (rc) return rc;
  const uint16_t port = htons((uint16_t)strtoul(a.port, NULL, 10));
  for (union dns_address *at = out->at; at < out->at + out->count; at++)
    *(at->any.sa_family == AF_INET ? &at->v4.sin_port : &at->v6.sin6_port) = port;
  return DW_OK;
}

int dns_wait(const char *address, struct dns_policy policy, unsigned timeout_ms, const atomic_bool *stop,
             struct dns_answer *out) {
  const uint64_t until_ms = monotonic_ms() + timeout_ms;
  for (;;) {
    const uint64_t now_ms = monotonic_ms();
    if (now_ms >= until_ms) policy.patience_ms = 0;
    const int rc = dns_find(address, policy, out);
    if (rc != DW_WOULD_BLOCK) return rc;
    if (stop && atomic_load(stop)) return dw_fail(DW_CLOSED, "%.300s: the DNS lookup was canceled", address);
    if (now_ms >= until_ms) return dw_fail(DW_TIMEOUT, "%.300s: the DNS lookup has not finished yet", address);
    sleep_ms(least(out->retry_ms, until_ms - now_ms));
  }
}

void dns_prefetch(const char *list) {
  const struct dw_message before = dw_error_keep();
  char address[ADDRESS_BYTES];
  struct dns_answer unused;
  while (address_next(&list, address)) (void)dns_find(address, DNS_CACHED, &unused);
  (void)dw_fail_again(DW_IO, &before);
}
