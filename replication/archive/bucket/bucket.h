/* Where an archive lies: named objects in a folder (file:///DIR) or in an S3 store (s3://BUCKET/PREFIX).
 *
 * It promises what both can keep. An object is there whole or not at all, and when a put has returned DW_OK it outlives
 * a power cut and shows in each later get and listing. Of two puts under one name one wins, whole. A put or a delete
 * that has failed may still have happened, and can be repeated. There is no rename, no append and no lock.
 *
 * A name is valid if and only if it has 1 to BUCKET_NAME_MAX bytes of A-Z a-z 0-9 - _ . = and /, and no part between
 * slashes is empty or begins with a dot. Names are relative to the URL.
 *
 * A place becomes an archive by bucket_begin alone, which leaves a mark there. In a folder without the mark every other
 * call fails with DW_IO: the empty folder that an unmounted disk leaves is neither written to nor taken for an archive
 * that is empty.
 *
 * Calls block, and a handle is for one thread at a time, but for bucket_cancel. Handles cost little: one for each thread.
 *
 * Errors, each with a message that names the object: DW_NOT_FOUND: the archive answers, and has no such object; never
 * anything else. DW_IO, DW_TIMEOUT, DW_NO_SPACE: it is away, refuses or is full; an S3 store has been asked several times
 * by then. DW_CLOSED: cancelled. DW_INVALID: a name, a URL or a setting. DW_UNSUPPORTED: a library is missing.
 * DW_LOCKED: a write-once bucket refuses to delete the object, or to replace it with different bytes.
 */
#ifndef DW_ARCHIVE_BUCKET_H
#define DW_ARCHIVE_BUCKET_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "wal/base/bytes.h"
#include "wal/base/env.h"

#define BUCKET_NAME_MAX 400
#define BUCKET_URL_MAX 512
#define BUCKET_OBJECT_MAX ((size_t)1 << 30) /* objects pass through memory: what is larger is cut up by its owner */
#define BUCKET_MARK "dabbawal-archive"      /* the object that bucket_begin leaves; no listing shows it */

struct bucket;

struct bucket_entry {
  const char *name; /* whole, not only what follows the prefix; a folder's ends with '/'. Others may have put things
                       there, so it need not be valid, nor printable. Lives until the visitor returns */
  uint64_t bytes;   /* 0 of a folder */
  bool folder;
  bool cold; /* its storage class allows reads only while a temporary copy exists (unreadable.h) */
};

/* DW_OK: go on. BUCKET_STOP: enough, the listing returns DW_OK. Anything else ends it and is returned. It may use the
 * handle. */
typedef int bucket_visitor(void *arg, const struct bucket_entry *);
#define BUCKET_STOP (-1)

/* A kind of store. Arguments have been checked, and none is NULL. */
struct bucket_ops {
  int (*begin)(struct bucket *); /* NULL: there is nothing to prepare */
  int (*put)(struct bucket *, const char *name, const void *data, size_t n);
  /* Puts into `out`, which is empty, what the object has of [offset, offset + n); n > 0. */
  int (*get)(struct bucket *, const char *name, uint64_t offset, size_t n, struct buf *out);
  /* Returns the first result of `visit` that is not DW_OK, BUCKET_STOP included. */
  int (*list)(struct bucket *, const char *prefix, const char *after, bool folders, bucket_visitor *visit, void *arg);
  int (*remove)(struct bucket *, const char *name);
  void (*close)(struct bucket *); /* frees it */
};

/* Makes the calls of a handle wait for an S3 store that is unavailable, instead of failing after a few attempts; docs/operations/backup/s3.md
 * says for how long. `waiting` runs on the calling thread, many times a second between attempts. `notice` is a line for the
 * user every few seconds, and otherwise NULL. A result other than DW_OK ends the call and is returned. */
struct bucket_outage {
  int (*waiting)(void *arg, const char *notice);
  void *arg;
};

/* The first member of each kind's own struct. */
struct bucket {
  const struct bucket_ops *ops;
  char url[BUCKET_URL_MAX + 1]; /* without a slash at its end, and without secrets: for messages */
  atomic_bool cancelled;
  struct bucket_outage outage; /* the owner may set it between calls */
  char refusal[64]; /* the store's error code for the last request, or "" (unreadable.h) */
  bool keeps_versions;     /* a delete has only added a delete marker, and so freed no space */
  bool write_once;         /* the result of the last write_once_probe (write_once.h) */
  uint32_t next_probe_day; /* days since 1970: when merging probes again */
  uint64_t locked_deletes; /* counted by write_once_try_delete */
};

/* Is it a URL of an archive? Looks at the text alone. DW_INVALID says what is wrong with it. */
int bucket_check_url(const char *url);
bool bucket_name_valid(const char *name);

/* Touches neither folder nor store, so it succeeds while the archive is away. `env` has to outlive the handle. */
int bucket_open(struct env *, const char *url, struct bucket **out);
void bucket_close(struct bucket *); /* NULL is allowed */

/* Makes the place an archive, unless it is one. Of a folder the last part is made if it is missing; an S3 bucket has to
 * exist. Only for who has no reason to think that an archive has been there before. */
int bucket_begin(struct bucket *);

int bucket_put(struct bucket *, const char *name, const void *data, size_t n);

/* Both replace what `out` held; it stays the caller's, and is empty after an error.
 * The whole object. DW_CORRUPT: it has more than `max` bytes. */
int bucket_get(struct bucket *, const char *name, size_t max, struct buf *out);
/* n > 0 bytes from `offset` on; fewer, or none, where the object ends before. */
int bucket_get_range(struct bucket *, const char *name, uint64_t offset, size_t n, struct buf *out);

/* The objects whose names begin with `prefix` ("": all) and sort behind `after` (NULL: from the first on), in the order
 * of strcmp. What is put or deleted meanwhile may show or not. */
int bucket_list(struct bucket *, const char *prefix, const char *after, bucket_visitor *, void *arg);
/* One level: the objects with no further '/' behind `prefix`, and one folder for all that are the same up to the next
 * '/', in the same order. After a crash a folder may show that holds nothing. */
int bucket_list_folders(struct bucket *, const char *prefix, bucket_visitor *, void *arg);

int bucket_delete(struct bucket *, const char *name); /* DW_OK if it is not there */

/* From any thread or a signal handler, until bucket_close: the call under way ends soon with DW_CLOSED, as all later
 * ones do. A system call that hangs on a mounted folder is not interrupted. */
void bucket_cancel(struct bucket *);
/* For the kinds, between their steps: DW_CLOSED with its message, or DW_OK. */
int bucket_check_cancelled(const struct bucket *);
/* The same while they wait; it also asks the outage callback. */
static inline int bucket_keep_waiting(const struct bucket *b) {
  const int rc = bucket_check_cancelled(b);
  return rc || !b->outage.waiting ? rc : b->outage.waiting(b->outage.arg, NULL);
}

#endif
