/* The state of one run of restore_keys_copy.c, and the functions that its parts share. Those that return an int return
 * a DW_ code, and set the error message. */
#ifndef DW_CLI_BACKUP_RESTORE_KEYS_STATE_H
#define DW_CLI_BACKUP_RESTORE_KEYS_STATE_H

#include <string.h>

#include "engine/collections/collection.h"
#include "replication/cli/backup/restore_keys.h"
#include "replication/cli/erased_keys.h"
#include "replication/cli/shards/owners.h"
#include "replication/server/resp/client/call.h"

#define GROUP_KEYS ERASED_KEYS_MAX
#define GROUP_BYTES (8u << 20)

typedef unsigned long long ull;

/* FATE_UNCHANGED is zero, so a key is written only if it is known to differ. */
enum fate {
  FATE_UNCHANGED,
  FATE_MISSING,
  FATE_DIFFERS,
  FATE_DIFFERS_KEPT,
  FATE_EXPIRED,
  FATE_ERASED,
  FATE_NEWER,
  FATE_DELETED,
  FATE_REFUSED,
  FATES
};

struct item {
  size_t at, klen, vlen; /* key and value in `bytes`; a collection's value is its DUMP payload, or empty if too large */
  uint64_t deadline_ms, expiry_ms; /* the second also covers a hash that ends with its last field */
  enum fate fate;
  bool collection, in_pieces;
};

struct run {
  const struct keys_copy *opt;
  dw_engine *then;
  dw_snapshot *snapshot;
  struct erasure_filter *erasures; /* those of the source */
  struct buf source_parts;         /* see erasures_parts */
  struct shard_part source;
  const char *address, *shard;  /* of the primary that is being written to; `shard` may be NULL */
  const struct slot_set *slots; /* those that are restored there */
  bool undid_erasure;
  struct erased_keys primary;
  struct deployment *shards;             /* NULL if the cluster is not a shard */
  struct erased_keys others[MAX_SHARDS]; /* the erasures of each of the shards, apart from the one that is written to */
  struct resp_client *client;
  unsigned db;
  struct item items[GROUP_KEYS];
  size_t n;
  struct buf bytes, out;
  int (*hear)(struct run *, size_t nth, const struct resp_reader *); /* handles the replies to the pending commands */
  size_t asked, heard;
  bool expects_errors; /* `hear` handles error replies */
  struct {
    struct buf name;
    uint64_t count;  /* the elements that it must get */
    bool incomplete; /* it lacks some, or the primary has refused some */
    bool refused;    /* no attempt can succeed */
    bool renamed;
  } temporary; /* the key under which a large collection is being built */
  uint64_t now_ms;
  char cursor[32];
  uint64_t count[FATES];
  struct dw_message first_refusal; /* of a key with FATE_REFUSED */
};

static inline bool copy_has_prefix(const struct run *r, const void *key, size_t klen) {
  const size_t n = strlen(r->opt->prefix);
  return klen >= n && memcmp(key, r->opt->prefix, n) == 0;
}

static inline bool copy_is_in_slots(const struct run *r, const void *key, size_t klen) {
  return slot_set_has(r->slots, key_slot(key, klen));
}

static inline int copy_open_collection(struct run *r, const struct item *i, struct collection *c) {
  return collection_open(c, &(struct keyspace){.snapshot = r->snapshot}, database_ns(r->db),
                         (struct slice){r->bytes.data + i->at, i->klen}, VALUE_BYTES);
}

/* restore_keys_requests.c */
int copy_ask(struct run *, size_t argc, const void *const *argv, const size_t *argl); /* queues a command */
int copy_ask_about(struct run *, const char *command, const void *key, size_t klen);
/* Queues a command that the primary refuses if its key has been erased meanwhile. */
int copy_ask_to_write(struct run *, size_t argc, const void *const *argv, const size_t *argl);
int copy_ask_time(struct run *);
int copy_hear_time(struct run *, size_t nth, const struct resp_reader *); /* sets now_ms */
/* Sends the queued commands, and passes each reply to `hear`, which may be NULL. */
int copy_exchange(struct run *, int (*hear)(struct run *, size_t, const struct resp_reader *));
int copy_take_reply(void *run, const struct resp_reader *); /* the callback of `client` */
int copy_fail_reply(const struct run *, const struct resp_reader *);
/* Returns true for a refusal that concerns only this key and that a retry would meet again, as under a merge rule. Such
 * a key is skipped, because it would otherwise keep every run from reaching the keys after it. */
bool copy_note_refused_key(struct run *, const struct resp_reader *);
bool copy_reply_is(const struct resp_reader *, const char *error_code);
uint64_t copy_number(const uint8_t *text, size_t n); /* 0 if invalid or negative */

/* restore_keys_erased.c */
int copy_find_erased(struct run *, const struct slice *keys, size_t n, bool *erased);
/* Removes the items that the cluster has erased, or that the source's own log erases later. */
int copy_drop_erased(struct run *);

/* restore_keys_pieces.c */
bool copy_can_rename(const struct run *, struct slice key);
int copy_put_in_pieces(struct run *, const struct item *);

int copy_source_keys(struct run *);                                            /* restore_keys_source.c */
int copy_scan_cluster_keys(struct run *);                                      /* restore_keys_newer.c */
void copy_count_key(struct run *, enum fate, const uint8_t *key, size_t klen); /* a dry run also prints it */

#endif
