/* The bodies of etcd's v3 JSON gateway, both ways. Pure: answers are bytes from the network. */
#ifndef DW_CMD_ETCD_JSON_H
#define DW_CMD_ETCD_JSON_H

#include "replication/failover/coordinator.h"
#include "wal/base/bytes.h"

/* Requests: appended to `out`; DW_OK or DW_NO_MEMORY. */
int etcd_put_lease(struct buf *out, bool grant, uint64_t id, uint64_t ttl_s); /* grant, keepalive, timetolive, revoke */
int etcd_put_range(struct buf *out, const char *prefix);
int etcd_put_first(struct buf *out); /* a range at the first revision: DW_STALE if that is compacted */
int etcd_put_txn(struct buf *out, const struct coord_compare *, size_t, const struct coord_change *, size_t);
int etcd_put_login(struct buf *out, const char *user, const char *password);

/* Answers of HTTP status 200. DW_OK, DW_CORRUPT, DW_NO_MEMORY; keepalive: DW_NOT_FOUND if the lease is gone. */
int etcd_get_grant(const uint8_t *, size_t, uint64_t *lease, uint64_t *ttl_ms);
int etcd_get_keepalive(const uint8_t *, size_t, uint64_t *ttl_ms);
int etcd_get_age(const uint8_t *, size_t, uint64_t *idle_ms);                           /* DW_NOT_FOUND likewise */
int etcd_get_status(const uint8_t *, size_t, struct coord_survey *);                    /* all but never_compacted */
int etcd_get_range(const uint8_t *, size_t, size_t prefix_len, struct coord_entries *); /* keys without the prefix */
int etcd_get_txn(const uint8_t *, size_t, bool *done);
#define ETCD_TOKEN_BYTES 4096u
int etcd_get_token(const uint8_t *, size_t, char token[ETCD_TOKEN_BYTES]); /* fit to stand in a header */

/* What an answer of any status says about logging in. */
enum etcd_login {
  ETCD_LOGIN_FINE,
  ETCD_LOGIN_NEEDED, /* there was no token, or it is none any more: nothing was done */
  ETCD_LOGIN_OFF     /* this etcd asks nobody */
};
enum etcd_login etcd_get_login(const uint8_t *, size_t);
/* Other statuses: DW_NOT_FOUND (a lease), DW_NO_SPACE, DW_STALE (a revision that is compacted), DW_IO, with a message
 * that quotes the answer's. */
int etcd_get_error(const uint8_t *, size_t, long status);

int base64_encode(struct buf *out, const void *, size_t);
/* DW_CORRUPT: not the one way to write it, or longer than max. */
int base64_decode(const char *, size_t max, uint8_t *out, size_t *n);

#endif
