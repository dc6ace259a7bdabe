/* Resolves the host names of all outgoing connections, so that a name server that hangs stops nothing that was working.
 *
 * The process has one cache. A name keeps its last good answer until a lookup gives another one, or until all lookups
 * for DNS_DELETED_MS have said that it does not exist: its address may then go to another host. Each lookup runs on
 * its own detached thread, at most one for each name, and nothing ever joins it. Callers poll for the answer, so they
 * can give up at any time. A forked child keeps the answers and starts its own lookups. Thread-safe. */
#ifndef DW_NET_DNS_CACHE_H
#define DW_NET_DNS_CACHE_H

#include <netinet/in.h>
#include <stdatomic.h>
#include <stdint.h>

#define DNS_NAMES 256u    /* in the cache, which also limits the threads */
#define DNS_ADDRESSES 16u /* for each name */
#define DNS_PREFETCH_MS 10000u
#define DNS_DELETED_MS 300000u

union dns_address {
  struct sockaddr any;
  struct sockaddr_in v4;
  struct sockaddr_in6 v6;
};

static inline socklen_t dns_address_size(const union dns_address *a) {
  return a->any.sa_family == AF_INET ? sizeof a->v4 : sizeof a->v6;
}

struct dns_answer {
  unsigned count;
  union dns_address at[DNS_ADDRESSES]; /* with the port */
  unsigned retry_ms;                   /* after DW_WOULD_BLOCK: when to ask again */
};

struct dns_policy {
  unsigned max_age_ms; /* an older answer starts a lookup */
  /* The old answer is withheld for this long after the lookup began, unless the previous lookup took longer. */
  unsigned patience_ms;
};
/* For a new connection, which should go to a changed address at the first attempt. */
#define DNS_FRESH ((struct dns_policy){1000, 100})
/* For a thread that must not wait, such as the one that renews the lease. */
#define DNS_CACHED ((struct dns_policy){DNS_PREFETCH_MS, 0})

/* Resolves "host:port" without blocking. An empty host is loopback. DW_OK gives at least one address. Errors, with a
 * message that quotes the address: DW_WOULD_BLOCK (ask again), DW_INVALID (unknown host), DW_NO_MEMORY. */
int dns_find(const char *address, struct dns_policy, struct dns_answer *);
/* Like dns_find, but waits. After `timeout_ms` it returns the old answer, or else DW_TIMEOUT. It returns DW_CLOSED
 * within 50 ms after `*stop` is set; `stop` may be NULL. */
int dns_wait(const char *address, struct dns_policy, unsigned timeout_ms, const atomic_bool *stop, struct dns_answer *);
/* Starts lookups for a list of addresses that a failover may need later, when the name server could be down too. Call
 * it every DNS_PREFETCH_MS. It keeps the thread's error message. */
void dns_prefetch(const char *list);

#endif
