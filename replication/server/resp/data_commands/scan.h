/* The implementation of SCAN, KEYS, RANDOMKEY and DBSIZE. Any thread may call these functions; exec/scan_command.c
 * chooses the thread. Functions that return int return DW_OK or an error code. */
#ifndef DW_RESP_DATA_COMMANDS_SCAN_H
#define DW_RESP_DATA_COMMANDS_SCAN_H

#include "engine/collections/collection.h"
#include "replication/server/resp/exec/command_context.h"

struct cursors;

struct scan_options {
  uint64_t cursor;
  const uint8_t *match; /* borrowed from the command; NULL: no MATCH */
  size_t match_n;
  long long count;
  struct slice after; /* likewise: a new scan starts after this key; empty: at the first key */
  unsigned types;     /* bit i: return keys whose type is the VALUE_* i */
  const char *error;  /* the error reply if the arguments are invalid, else NULL */
};
struct scan_options parse_scan(const struct cmd *);

/* One SCAN call: its request and its result. */
struct scan_call {
  struct scan_options o;
  dw_read_options ro;
  dw_snapshot *snapshot;          /* may be NULL */
  struct engine_point *point;     /* may be NULL */
  long long *keys_left;           /* as in struct reading */
  const struct user_record *user; /* NULL: the user may read every key */
  const atomic_bool *cancel;      /* required if `user` is set */
  uint8_t ns;
  uint8_t *from;    /* owned: the key to start at */
  size_t n;         /* length of `from`; 0: start at the first key */
  size_t max_bytes; /* stop after about this many bytes of keys */

  struct buf keys; /* the keys that were found, as bulk strings */
  size_t found;
  struct buf next; /* the key to continue at; empty: the scan is complete */
};
/* Sets `from` and `n` for the call's cursor. `routed`: the client is a router. Errors: those of cursors_find, and
 * DW_STALE if the router should ask another node. */
int scan_locate(dw_engine *, struct cursors *, bool routed, struct scan_call *);
/* Reads one page of keys, and fills in `keys`, `found` and `next`. */
int scan_some(dw_engine *, struct scan_call *);
int scan_reply(struct cursors *, struct buf *out,
               const struct scan_call *); /* Appends the reply and advances the cursor. */
void scan_free(struct scan_call *);       /* Frees the buffers, but not the struct. */

int read_matching_keys(struct reading *);                 /* KEYS */
int read_random_key(struct reading *);                    /* RANDOMKEY */
int count_keys(const struct reading *, long long *count); /* DBSIZE */

/* Runs any command that has CMD_WALKS, into an empty r->out. If r->takes exceeds r->room afterwards, the reply is
 * incomplete: run the command again with that much room. */
int walk_run(struct reading *r, struct cursors *, bool routed);
/* The key_command_fn of those commands, for transactions and scripts (exec/scan_command.c). */
int walk_in_job(struct key_command *, const struct cmd *);

#endif
