/* What failover needs of a coordination service: leases, keys that live with a lease, one listing, one compare-and-swap over a few
 * keys. Small on purpose: etcd has it (etcd.c), ZooKeeper (ephemeral nodes, multi) and Consul (sessions, txn) do too.
 *
 * Calls block, at most for timeout_ms, and are made by one thread at a time. All of them: DW_OK; DW_NOT_FOUND: the
 * lease does not exist (any more); DW_NO_SPACE: it is full, nothing was done; DW_TIMEOUT or DW_IO: no answer, it may
 * have been done or not; DW_CORRUPT: an answer that is none; DW_NO_MEMORY.
 */
#ifndef DW_CMD_COORDINATOR_H
#define DW_CMD_COORDINATOR_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define COORD_KEY_BYTES 256u
#define COORD_VALUE_BYTES 8192u
#define COORD_ENTRIES 200u /* under one prefix; more is refused */

/* Revisions grow with every change of the whole service; a key's is that of its last change. */
struct coord_entry {
  char *key, *value; /* terminated; a value with a zero byte inside is refused */
  int64_t revision;
  uint64_t lease; /* 0: none */
};
struct coord_entries {
  struct coord_entry *e;
  size_t count;
};

struct coord_compare {
  const char *key;
  bool by_lease; /* the key exists with this lease; else: it has this revision, 0 meaning that it does not exist */
  int64_t revision;
  uint64_t lease;
};
struct coord_change {
  const char *key, *value; /* value NULL: delete */
  uint64_t lease;          /* 0: the key stays for ever */
};

struct coord_survey {
  bool full;                        /* it refuses whatever adds something */
  bool never_compacted;             /* its history is there from the first change on */
  uint64_t used_bytes, quota_bytes; /* quota_bytes 0: it does not tell */
  bool drops_leases;                /* of a version that may end a lease right after its renewal */
  bool status_denied;               /* this user may not read the status: only `full` is known */
  char version[24];                 /* of who answered; "": it does not tell */
};

struct coordinator;
struct coordinator_ops {
  /* ttl_ms is rounded up to what the service knows; *granted_ms is what it really gives. */
  int (*grant)(struct coordinator *, uint64_t ttl_ms, unsigned timeout_ms, uint64_t *lease, uint64_t *granted_ms);
  int (*keepalive)(struct coordinator *, uint64_t lease, unsigned timeout_ms, uint64_t *granted_ms);
  /* *idle_ms: the lease was not renewed for at least so long. */
  int (*age)(struct coordinator *, uint64_t lease, unsigned timeout_ms, uint64_t *idle_ms);
  int (*revoke)(struct coordinator *, uint64_t lease, unsigned timeout_ms); /* its keys go */
  /* Everything whose key begins so, at one revision. coord_entries_free in any case. */
  int (*list)(struct coordinator *, const char *prefix, unsigned timeout_ms, struct coord_entries *);
  /* All changes if all comparisons hold, else none; *done tells. */
  int (*txn)(struct coordinator *, const struct coord_compare *, size_t compares, const struct coord_change *,
             size_t changes, unsigned timeout_ms, bool *done);
  int (*survey)(struct coordinator *, unsigned timeout_ms, struct coord_survey *);
  void (*destroy)(struct coordinator *);
};
struct coordinator {
  const struct coordinator_ops *ops;
};

void coord_entries_free(struct coord_entries *);

#define COORD_PASSWORD_VARIABLE "DABBAWAL_COORDINATOR_PASSWORD"

/* How it is trusted, and trusts us; NULL: not given. Files are read anew for each connection and each log-in. */
struct coord_access {
  const char *ca;         /* PEM, who vouches for it; NULL: the system's authorities */
  const char *cert, *key; /* PEM, ours */
  const char *user, *password_file; /* without a file the password is COORD_PASSWORD_VARIABLE's */
};

/* "etcd://host:port[,host:port...]", or etcds:// for TLS. `access` is copied, and may be NULL. DW_INVALID with a message that quotes
 * the text or says what of `access` does not fit or can't be read, DW_NO_MEMORY. */
int coordinator_open_with(const char *url, const struct coord_access *access, struct coordinator **);
int coordinator_open(const char *url, struct coordinator **);
int coordinator_check(const char *url);

#endif
