/* The storage of an archive: named objects in a directory (file:///DIR) or in an S3 store (s3://BUCKET/PREFIX).
 *
 * Puts are atomic. After a put returns DW_OK, the object survives a power failure and is visible to every later get
 * and listing.
 * If two puts use the same name, one of them wins completely. A failed put or delete may still have taken effect,
 * and can be
 * repeated. There is no rename, append or lock.
 *
 * A name is valid if and only if it has 1 to BUCKET_NAME_MAX bytes of A-Z a-z 0-9 - _ . = and /, and no part between
 * slashes is
 * empty or begins with a dot. Names are relative to the URL.
 *
 * Only bucket_begin initializes an archive, by writing a marker object. In a directory without the marker, every
 * other call
 * fails with DW_IO. So the empty mount point of an unmounted disk is neither written to nor mistaken for an empty
 * archive.
 *
 * Calls block. Use a handle from one thread at a time, except for bucket_cancel. Handles are cheap, so open one per
 * thread.
 *
 * Error messages name the object. The errors are:
 *   DW_NOT_FOUND                    the archive responds and has no such object; it has no other meaning
 *   DW_IO, DW_TIMEOUT, DW_NO_SPACE  the archive is unreachable, refuses or is full; S3 requests were already retried
 *   DW_CLOSED                       the handle was cancelled
 *   DW_INVALID                      a name, a URL or a setting is invalid
 *   DW_UNSUPPORTED                  a library is missing
 *   DW_LOCKED                       a write-once bucket refuses to delete the object or to change its contents */
#ifndef DW_ARCHIVE_BUCKET_BUCKET_H
#define DW_ARCHIVE_BUCKET_BUCKET_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "wal/base/bytes.h"
#include "wal/base/env.h"

#define BUCKET_NAME_MAX 400
#define BUCKET_URL_MAX 512
#define BUCKET_OBJECT_MAX ((size_t)1 << 30) /* objects are held in memory, so callers must split larger data */
#define BUCKET_MARK "dabbawal-archive"      /* the marker object that bucket_begin writes; listings omit it */

struct bucket;

struct bucket_entry {
  /* The full name, valid until the visitor returns. A directory's name ends with '/'. Other programs may have
   * created the object, so the name may be invalid or unprintable. */
  const char *name;
  uint64_t bytes; /* 0 for a directory */
  bool folder;
  bool cold; /* its storage class allows reads only while a temporary copy exists (unreadable.h) */
};

/* Return DW_OK to continue, or BUCKET_STOP to end the listing with DW_OK. Any other result ends the listing and is
 * returned. The visitor may use the handle. */
typedef int bucket_visitor(void *arg, const struct bucket_entry *);
#define BUCKET_STOP (-1)

/* The implementation of a store type. The arguments have been checked, and none is NULL. */
struct bucket_ops {
  int (*begin)(struct bucket *); /* NULL if there is nothing to prepare */
  int (*put)(struct bucket *, const char *name, const void *data, size_t n);
  /* Reads the part of [offset, offset + n) that exists into `out`, which is empty. n > 0. */
  int (*get)(struct bucket *, const char *name, uint64_t offset, size_t n, struct buf *out);
  /* Returns the first result of `visit` that is not DW_OK, BUCKET_STOP included. */
  int (*list)(struct bucket *, const char *prefix, const char *after, bool folders, bucket_visitor *visit, void *arg);
  int (*remove)(struct bucket *, const char *name);
  void (*close)(struct bucket *); /* frees the handle */
};

/* Makes the calls of a handle wait for an S3 store that is unavailable, instead of failing after a few attempts;
 * docs/operations/backup/s3.md says for how long. `waiting` runs on the calling thread, many times a second between
 * attempts. `notice` is a line for the user every few seconds, and otherwise NULL. A result other than DW_OK ends the
 * call and is returned. */
struct bucket_outage {
  int (*waiting)(void *arg, const char *notice);
  void *arg;
};

/* Describes a directory whose marker is missing. It is zero otherwise. */
struct marker_absence {
  uint64_t since_ns;  /* wall time */
  uint64_t dir_inode; /* when the marker was last missing; 0 if there was no directory */
};

/* The first member of each store type's own struct. */
struct bucket {
  const struct bucket_ops *ops;
  char url[BUCKET_URL_MAX + 1]; /* for messages; has no trailing slash and no secrets */
  atomic_bool cancelled;
  struct bucket_outage outage; /* the owner may set it between calls */
  /* If the owner sets it, each put first asks whether the data may go to this URL, and returns any error. */
  int (*may_put)(void *arg, const char *url);
  void *may_put_arg;
  char refusal[64];                     /* the store's error code for the last request, or "" (unreadable.h) */
  bool keeps_versions;                  /* a delete has only added a delete marker, and so freed no space */
  struct marker_absence marker_absence; /* the owner may set it to what an earlier handle has seen */
  bool has_new_marker;     /* a directory's marker was missing, and was then written again. The owner may reset it */
  bool write_once;         /* the result of the last write_once_probe (write_once.h) */
  uint32_t next_probe_day; /* days since 1970: when merging probes again */
  uint64_t locked_deletes; /* counted by write_once_try_delete */
};

/* Checks the syntax of an archive URL. Returns DW_INVALID with the reason. */
int bucket_check_url(const char *url);
bool bucket_name_valid(const char *name);

/* Opens a handle without accessing the archive, so it succeeds while the archive is unreachable. `env` must outlive
 * the handle. */
int bucket_open(struct env *, const char *url, struct bucket **out);
void bucket_close(struct bucket *); /* NULL is allowed */

/* Initializes the archive if necessary. Creates the last component of a directory path; an S3 bucket must exist. Do
 * not call it if an archive is known to have existed at this location. */
int bucket_begin(struct bucket *);

int bucket_put(struct bucket *, const char *name, const void *data, size_t n);

/* Reads a whole object, and returns DW_CORRUPT if it has more than `max` bytes. Replaces the contents of `out`,
 * which the caller owns and which is empty after an error. */
int bucket_get(struct bucket *, const char *name, size_t max, struct buf *out);
/* Like bucket_get, for n > 0 bytes at `offset`. Returns fewer bytes, or none, if the object ends earlier. */
int bucket_get_range(struct bucket *, const char *name, uint64_t offset, size_t n, struct buf *out);

/* Visits, in strcmp order, the objects whose names begin with `prefix` ("" for all) and sort after `after` (NULL for
 * all). Objects that are put or deleted during the listing may or may not appear. */
int bucket_list(struct bucket *, const char *prefix, const char *after, bucket_visitor *, void *arg);
/* Lists one level, in the same order: the objects with no further '/' after `prefix`, and one entry for each
 * subdirectory. After a crash, an empty subdirectory may appear. */
int bucket_list_folders(struct bucket *, const char *prefix, bucket_visitor *, void *arg);
int bucket_has_any(struct bucket *, const char *prefix, bool *has_any); /* whether bucket_list would visit an object */

int bucket_delete(struct bucket *, const char *name); /* returns DW_OK if the object does not exist */

/* Makes the current call end soon with DW_CLOSED, and all later calls too. Safe from any thread or a signal handler
 * until bucket_close. It does not interrupt a system call that hangs on a mounted directory. */
void bucket_cancel(struct bucket *);
/* Store types call this between steps. Returns DW_CLOSED with a message if the handle was cancelled. */
int bucket_check_cancelled(const struct bucket *);
/* Store types call this while they wait. It also calls the outage callback. */
static inline int bucket_keep_waiting(const struct bucket *b) {
  const int rc = bucket_check_cancelled(b);
  return rc || !b->outage.waiting ? rc : b->outage.waiting(b->outage.arg, NULL);
}

#endif
