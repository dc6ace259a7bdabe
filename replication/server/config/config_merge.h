/* Decides which value of each setting is in effect on a running node. Uses no files, locks or clocks. There are
 * three sources:
 *
 *   start   the flags and the file as read at startup
 *   next    the flags and the file as last read
 *   set     the values from CONFIG SET, which last until the node stops
 *
 * A live option uses its `set` value if it has one, and otherwise its value in `next`, where a flag overrides the
 * file and the file overrides the default. Other options keep their value from `start`, and need a restart if `next`
 * differs. A function that fails changes nothing. */
#ifndef DW_CONFIG_CONFIG_MERGE_H
#define DW_CONFIG_CONFIG_MERGE_H

#include "replication/server/config/config.h"

struct config_merge { /* may be copied */
  enum daemon_kind kind;
  const struct config *start, *next; /* borrowed; equal until the first reload */
  uint32_t client_limit;             /* client limit that the open file limit allows; 0 means unlimited */
  /* If a membership record overrides the option, returns the command to use instead, else NULL. May be NULL. */
  const char *(*override)(void *arg, const char *option);
  void *arg;
  bool is_set[OPTIONS_MAX];
  uint64_t set[OPTIONS_MAX];
};

/* One change requested by a client. The strings are not NUL-terminated. */
struct config_change {
  const void *name, *value; /* a NULL value resets the setting */
  size_t name_n, value_n;
};

/* Fills `now` with the values in effect. It borrows the strings of `start`, so do not free it. */
void merge_now(const struct config_merge *, struct config *now);
bool merge_has(const struct config_merge *, const struct option *); /* true if the option is a setting of this daemon */
const char *merge_override(const struct config_merge *, const struct option *); /* calls `override`, if it is set */
/* Returns true if `next` has a different value that needs a restart to take effect. */
bool merge_needs_restart(const struct config_merge *, const struct option *);

/* Applies all changes or none, and appends lines of text to `warnings`. Returns DW_INVALID or DW_NO_MEMORY on
 * failure. The error message quotes only values of live options, which are never secret. */
int merge_change(struct config_merge *, const struct config_change *, size_t count, struct buf *warnings);
/* Replaces m->next. The previous configuration is no longer used afterwards. A value from CONFIG SET remains set
 * unless `next` specifies the same value. Returns DW_INVALID if removing `mode` from the file would switch the node
 * to async. */
int merge_reload(struct config_merge *, const struct config *next);

#endif
