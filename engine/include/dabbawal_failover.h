/* Automatic failover for an embedded node. docs/concepts/failover.md explains the settings and the guarantees.
 *
 * The node takes part exactly as a daemon with --coordinator does, and can share a cluster with daemons. The library
 * loads libcurl and cJSON when a program first uses a coordinator. */
#ifndef DABBAWAL_FAILOVER_H
#define DABBAWAL_FAILOVER_H

#include "dabbawal.h"
#include "dabbawal_encryption.h"

#ifdef __cplusplus
extern "C" {
#endif

#define DW_APP_ADDRESS_BYTES 256

/* The primary, as far as this node knows. After a crash, this is the old primary until the node hears from the new one.
 * Texts are "" if they are unknown. This struct does not grow. */
typedef struct {
  uint64_t node_id;                       /* 0: no primary is known */
  int is_self;                            /* this node is the primary, and is not fenced */
  char address[DW_ADDRESS_BYTES];         /* where other nodes connect to it */
  char client_address[DW_ADDRESS_BYTES];  /* its Redis port */
  char app_address[DW_APP_ADDRESS_BYTES]; /* what its program gave as `app_address` */
} dw_primary;

/* Called about 0.1 s after any field of dw_primary changes, which includes that this node becomes or stops being the
 * primary. The rules of dw_role_fn apply: it runs on its own thread, may be slow, and must not call the engine. Do not
 * use it as a lock: only a write that returns DW_OK proves that the node was the primary. */
typedef void (*dw_primary_fn)(void *arg, const dw_primary *);

/* Asked about 20 times a second, by the opening thread, while the node waits for its role. Return 0 to keep waiting. */
typedef int (*dw_cancel_fn)(void *arg);

/* Call dw_coordinator_init first, then set what differs. The strings are copied. The struct grows at its end. The
 * comments name the daemons' options, which have the same defaults and ranges: docs/reference/configuration.md. */
typedef struct {
  const char *url;              /* required; --coordinator: "etcd://HOST:PORT[,HOST:PORT...]", or etcds:// for TLS */
  const char *cluster_name;     /* required; --cluster-name */
  const char *advertise;        /* --advertise; NULL: dw_options.listen */
  const char *preferred_region; /* --prefer-region */
  /* Where this program serves its own clients, such as "http://10.0.0.1:8080". The other nodes see it in dw_primary.
   * UTF-8 without control characters, shorter than DW_APP_ADDRESS_BYTES. NULL: none. */
  const char *app_address;
  const char *ca, *cert, *key, *user, *password_file; /* --coordinator-ca and so on; NULL: not used */
  uint64_t lease_ttl_ms;                              /* --lease-ttl */
  uint64_t renew_ms;                                  /* --renew-interval */
  uint64_t poll_ms;                                   /* --poll-interval */
  uint64_t candidate_wait_ms;                         /* --candidate-wait */
  uint64_t cooldown_ms;                               /* --failover-cooldown */
  uint64_t max_lag_ms;                                /* --failover-max-lag */
  uint32_t missed_renewals;                           /* --missed-renewals */
  uint32_t max_per_hour;                              /* --max-failovers-per-hour */
  uint32_t keep;                                      /* 1: --on-coordinator-loss keep; default 0 */
  uint32_t early;                                     /* --early-takeover; default 1 */
  const dw_master_key *master_key;                    /* as for dw_open_encrypted; NULL: none */
  dw_primary_fn on_primary;                           /* may be NULL */
  dw_cancel_fn cancel;                                /* may be NULL */
  void *arg;                                          /* of on_primary and cancel */
  uint64_t wait_ms; /* how long opening waits for a role; 0, the default: without limit, as a daemon does */
} dw_coordinator;

/* Fills in the defaults. Pass sizeof(dw_coordinator) as `size`. */
DW_API void dw_coordinator_init(dw_coordinator *, size_t size);

/* Opens DIR as dw_open does, and lets the coordinator decide the node's role from then on. Pass sizeof(dw_options) and
 * sizeof(dw_coordinator) as the sizes. It blocks until the node knows its role.
 *
 * The options must have `node_id` and `listen`, and `peers` as for daemons. A node with the role DW_PRIMARY may create
 * the cluster if none exists; a DW_FOLLOWER only joins. `primary` is ignored. Set `client_address` only to the address
 * of a Redis port. Set `auto_rejoin`, so that a former primary rejoins by itself. dw_close on the primary first hands
 * over to a follower, which can take a few seconds and does not count as a failover. Then it gives the lease back.
 *
 * Additional errors: DW_TIMEOUT (wait_ms), DW_CLOSED (cancel), DW_UNSUPPORTED (libcurl or cJSON is missing). */
DW_API int dw_open_coordinated(const char *dir, const dw_options *, size_t options_size, const dw_coordinator *,
                               size_t coordinator_size, dw_engine **);

/* Says who the primary is now. It works for every engine, but only a coordinator passes `app_address` on. Any thread.
 * Errors: DW_INVALID, DW_NO_MEMORY. */
DW_API int dw_primary_get(dw_engine *, dw_primary *);

#ifdef __cplusplus
}
#endif

#endif
