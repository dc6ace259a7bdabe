/* Which keys a feed shows. */
#ifndef DW_ENGINE_FEED_FILTER_H
#define DW_ENGINE_FEED_FILTER_H

#include "engine/collections/collection.h"
#include "engine/erasure/interface/filter.h"
#include "engine/feed/feed.h"
#include "wal/format.h"

struct feed_filter {
  uint32_t databases;                           /* a bit for each one */
  struct slice prefix, prefix_end;              /* the range of keys; an empty bound is no bound */
  feed_permission_fn may_read;                  /* may be NULL */
  feed_permission_change_fn changes_permission; /* may be NULL */
  void *arg;
  struct erasure_filter *erasures;
};

static inline unsigned database_of_ns(uint8_t ns) {
  return ns == NS_USER ? 0 : ns - NS_DATABASE_1 + 1u;
}

static inline bool filter_has_database(const struct feed_filter *f, unsigned database) {
  return f->databases >> database & 1;
}

/* Ignores the prefix. */
static inline bool filter_permits_key(const struct feed_filter *f, uint8_t ns, struct slice key) {
  const unsigned database = database_of_ns(ns);
  return filter_has_database(f, database) && (!f->may_read || f->may_read(f->arg, database, key.data, key.n));
}

static inline bool filter_has_key(const struct feed_filter *f, uint8_t ns, struct slice key) {
  return key.n >= f->prefix.n && slice_equal(f->prefix, (struct slice){key.data, f->prefix.n}) &&
         filter_permits_key(f, ns, key);
}

#endif
