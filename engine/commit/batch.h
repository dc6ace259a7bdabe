/* The inside of a dw_batch, and the encoders that single puts and deletes share with it. */
#ifndef DW_BATCH_H
#define DW_BATCH_H

#include "dabbawal.h"
#include "wal/base/bytes.h"
#include "wal/format.h"

struct plan;
struct wal_block;

enum batch_kind {
  BATCH_PLAIN, /* every release reads it */
  BATCH_NEWER, /* only blocks of BATCH_NEWER_BLOCK can have it */
  BATCH_STEP   /* likewise, and it is what makes them legal: format_upgrade.c */
};
#define BATCH_NEWER_BLOCK 2u

/* What writes and frees a batch that has a plan. */
struct plan_ops {
  int (*write)(dw_engine *, const dw_write_options *, const dw_batch *, dw_lsn *);
  int (*write_async)(dw_engine *, const dw_write_options *, const dw_batch *, bool tries, dw_commit_fn fn, void *arg);
  void (*free)(struct plan *);
};

/* The key that a conditional write will change, if that is known before the write is decided. */
struct likely_key {
  const void *data;
  size_t n;
  bool keeps_priority; /* the writer has chosen the priority, so the key's rules do not change it */
};

struct dw_batch {
  struct buf body; /* the extension's items, then op records: wal/format.h */
  uint32_t ops;
  uint32_t ext_bytes;
  enum batch_kind kind;
  uint32_t features; /* BLOCK_FEATURE_* that a node must support to accept this commit */
  uint64_t tag; /* the values are as a cluster with this value tag stores them; 0: as users gave them */
  uint32_t clears; /* times that it was emptied */
  struct plan *plan; /* batch_plan.h; NULL: it asks for nothing else */
  const struct plan_ops *plan_ops; /* set together with `plan` */
  const struct likely_key *likely_key; /* borrowed; may be NULL */
  struct wal_block *built; /* engine_write_ahead has made it of the body, which is gone, all but its length; or NULL */
};

/* DW_INVALID (sizes) or DW_NO_MEMORY; the body is unchanged then. */
int batch_add_put(struct buf *body, const void *key, size_t klen, const void *val, size_t vlen);
int batch_add_delete(struct buf *body, const void *key, size_t klen);
int batch_check_key(const void *key, size_t klen);
int batch_check_value(const void *val, size_t vlen);

/* Any operation, its key and value checked before. The value may be in two pieces; of a range it is the end. */
struct batch_record {
  uint8_t type, ns;
  const void *key;
  size_t klen;
  const void *head, *val;
  size_t hlen, vlen;
};
int batch_add_record(struct buf *body, const struct batch_record *);

#endif
