/* Which value of each setting holds in a node that runs. Pure: no files, locks or clocks.
 *
 *   start   flags and file as the node began with them  --\
 *   next    flags and file as they were last read       ---+--> merge_now
 *   set     by CONFIG SET, until the node ends          --/
 *
 * A live option has its set value, else that of `next`, in which a flag beats the file and the file the default. Any other
 * keeps that of `start`, and waits for a restart where `next` has another. A function that refuses has changed nothing. */
#ifndef DW_CMD_CONFIG_MERGE_H
#define DW_CMD_CONFIG_MERGE_H

#include "replication/server/config/config.h"

struct config_merge { /* may be copied */
  enum daemon_kind kind;
  const struct config *start, *next; /* borrowed; the same until a reload */
  uint32_t most_clients;             /* that the limit of open files leaves room for; 0: any number */
  bool is_set[OPTIONS_MAX];
  uint64_t set[OPTIONS_MAX];
};

/* Bytes from a client, not terminated. */
struct config_change {
  const void *name, *value; /* value NULL: what was set is taken back */
  size_t name_n, value_n;
};

/* `now` borrows the strings of `start`: it is not to be freed. */
void merge_now(const struct config_merge *, struct config *now);
bool merge_has(const struct config_merge *, const struct option *); /* it is a setting of this program's */
/* Is `next` of another value, which only a restart brings? */
bool merge_waits(const struct config_merge *, const struct option *);

/* All of them or none. Lines of text go to `warnings`. DW_INVALID, DW_NO_MEMORY; the message quotes no value but one that
 * was meant for a live option, and those have no secrets. */
int merge_change(struct config_merge *, const struct config_change *, size_t count, struct buf *warnings);
/* `next` takes the place of the one before, which is not looked at any more. A set value stays, unless `next` says the
 * same. DW_INVALID. */
int merge_reload(struct config_merge *, const struct config *next);

#endif
