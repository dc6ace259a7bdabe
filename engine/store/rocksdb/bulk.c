/* A batch as a table file.
 *
 * What comes by the ten megabytes (recent writes that front.c has collected, replay, a follower that catches up)
 * is easily sorted. To insert it into the memtable, a skip list in which each step waits for memory, and then to have
 * that written to a table file, cost three times as much processor time as to write the file at once and let RocksDB
 * take it over as one of level 0.
 *
 * RocksDB first flushes what its memtable has of the same keys, so that the order stays. The marker is in every write:
 * so everything before this one is in files, too, and the marker of the file speaks for all.
 *
 * Files are made side by side and taken over one by one, in the order of their batches:
 *
 *   bulk-0.tmp --renamed--> bulk.sst --linked by RocksDB--> 000123.sst
 *
 * Between that link and the removal of ours a crash leaves two names for one file: so nothing is ever written to a
 * bulk.sst, only renamed over it.
 *
 * Where RocksDB fails to sync its MANIFEST it removes its own name, though the record that wants the file may be found
 * at the next open. So ours stays then, no more files are taken over before that open, and bulk_restore() undoes the
 * removal.
 *
 * While RocksDB 7.8 recovers from a background error (a full disk), there is a moment in which it takes a file without
 * having a number for it: an assertion ends the process. So none is taken any more once there was such an error, until
 * the store is opened anew: what comes goes through the memtable.
 */
#include "engine/store/rocksdb/bulk.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "engine/store/large_values.h"
#include "engine/store/rocksdb/exit_guard.h"
#include "wal/base/status.h"

#define LEVEL0_FILES 32 /* well below the number at which RocksDB stalls writes (rocksdb_options.c) */
#define FILES 2         /* that are made side by side */
#define AHEAD 8         /* see add_items */
#define FETCH_BYTES (128 << 10)
#define MEDIUM_FROM_BYTES (2u << 10)
/* RocksDB reads the first and the last block of a file that it takes over, for the keys. The first one has the marker.
 * If the last one has a large value, a deletion of what is in no namespace stands behind it, in a block of its own. */
#define END_KEY "\xff"
#define END_FROM_BYTES (64u << 10)

struct store_file {
  atomic_bool used;
  char *path;
};

struct bulk {
  atomic_bool failed; /* an ingestion has: its file must stay */
  rocksdb_options_t *options, *compressing;
  rocksdb_envoptions_t *env;
  rocksdb_ingestexternalfileoptions_t *ingest;
  struct store_file files[FILES];
  char path[]; /* what RocksDB takes over */
};

struct bulk *bulk_create(const char *dir, rocksdb_options_t *options) {
  size_t n = strlen(dir) + sizeof "/bulk-0.tmp";
  struct bulk *b = calloc(1, sizeof *b + (FILES + 1) * n);
  if (!b) {
    rocksdb_options_destroy(options);
    return NULL;
  }
  snprintf(b->path, n, "%s/bulk.sst", dir);
  (void)unlink(b->path);
  for (int i = 0; i < FILES; i++) {
    b->files[i].path = b->path + (size_t)(i + 1) * n;
    snprintf(b->files[i].path, n, "%s/bulk-%d.tmp", dir, i);
    (void)unlink(b->files[i].path);
  }
  b->env = rocksdb_envoptions_create();
  b->options = options;
  b->compressing = rocksdb_options_create_copy(options);
  rocksdb_options_set_compression(b->compressing, rocksdb_lz4_compression);
  b->ingest = rocksdb_ingestexternalfileoptions_create();
  rocksdb_ingestexternalfileoptions_set_move_files(b->ingest, 1);
  return b;
}

void bulk_destroy(struct bulk *b) {
  if (!b) return;
  rocksdb_ingestexternalfileoptions_destroy(b->ingest);
  rocksdb_options_destroy(b->options);
  rocksdb_options_destroy(b->compressing);
  rocksdb_envoptions_destroy(b->env);
  free(b);
}

/* RocksDB's text names the file, by the ending that it tried last: "... DIR/000123.ldb: No such file or directory ...".
 */
bool bulk_restore(const char *dir, const char *why) {
  const char *end = strstr(why, ".ldb: No such file");
  if (!end) end = strstr(why, ".sst: No such file");
  if (!end) return false;
  const char *name = end;
  while (name > why && name[-1] >= '0' && name[-1] <= '9') name--;
  char ours[PATH_MAX], missing[PATH_MAX];
  int n = snprintf(ours, sizeof ours, "%s/bulk.sst", dir);
  int m = snprintf(missing, sizeof missing, "%s/%.*s.sst", dir, (int)(end - name), name);
  if (name == end || n >= (int)sizeof ours || m >= (int)sizeof missing) return false;
  if (link(ours, missing) != 0) return false;
  int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC); /* the new name must last before the old one goes */
  bool synced = fd >= 0 && fsync(fd) == 0;
  if (fd >= 0) close(fd);
  if (!synced) (void)unlink(missing);
  return synced;
}

uint64_t rocks_property(rocksdb_t *db, const char *name) {
  uint64_t v = 0;
  if (!exit_guard_enter()) return 0;
  if (rocksdb_property_int(db, name, &v)) v = 0;
  exit_guard_leave();
  return v;
}

static bool had_error(rocksdb_t *db) {
  return rocks_property(db, "rocksdb.background-errors") != 0;
}

int bulk_level0_files(rocksdb_t *db) {
  if (!exit_guard_enter()) return LEVEL0_FILES;
  char *files = rocksdb_property_value(db, "rocksdb.num-files-at-level0");
  exit_guard_leave();
  int n = files ? atoi(files) : LEVEL0_FILES;
  rocksdb_free(files);
  return n;
}

bool bulk_usable(const struct bulk *b, rocksdb_t *db) {
  return !b->failed && !had_error(db);
}

unsigned bulk_room(const struct bulk *b, rocksdb_t *db) {
  if (!bulk_usable(b, db)) return 0;
  int n = bulk_level0_files(db);
  return n < LEVEL0_FILES ? (unsigned)(LEVEL0_FILES - n) : 0;
}

static void add(rocksdb_sstfilewriter_t *w, const struct wal_op *op, char **err) {
  if (*err) return;
  if (op->type == OP_PUT)
    rocksdb_sstfilewriter_put(w, (const char *)op->key, op->klen, (const char *)op->val, op->vlen, err);
  else
    rocksdb_sstfilewriter_delete(w, (const char *)op->key, op->klen, err);
}

/* A handful: each time the least key that is greater than the last one, as the last one in the order says. */
static void add_head(rocksdb_sstfilewriter_t *w, const struct wal_op *head, size_t n, char **err) {
  for (const struct wal_op *last = NULL, *next;; last = next) {
    next = NULL;
    for (size_t i = 0; i < n; i++)
      if ((!last || op_key_cmp(&head[i], last) > 0) && (!next || op_key_cmp(&head[i], next) <= 0)) next = &head[i];
    if (!next) return;
    add(w, next, err);
  }
}

/* In key order they lie anywhere in memory: each is asked for some steps ahead. A hundred bytes lie in up to three
 * lines of the processor's cache. */
static void add_items(rocksdb_sstfilewriter_t *w, const struct sort_item *items, size_t count, char **err) {
  for (size_t i = 0; i < count && !*err; i++) {
    if (i + 2 * AHEAD < count) __builtin_prefetch(items[i + 2 * AHEAD].op);
    if (i + AHEAD < count) {
      __builtin_prefetch(items[i + AHEAD].op->record);
      __builtin_prefetch(items[i + AHEAD].op->record + 64);
      __builtin_prefetch(items[i + AHEAD].op->record + items[i + AHEAD].op->record_bytes - 1);
    }
    if (i + 1 < count && sort_same_key(&items[i], &items[i + 1])) continue;
    struct wal_op op = {0};
    size_t off = 0;
    (void)body_next_op(items[i].op->record, items[i].op->record_bytes, &off, &op); /* valid */
    add(w, &op, err);
    if (i + 1 == count && op.vlen >= END_FROM_BYTES)
      add(w, &(struct wal_op){.type = OP_DELETE, .key = (const uint8_t *)END_KEY, .klen = sizeof END_KEY - 1}, err);
  }
}

void bulk_fetch_back(const struct store_file *f) {
  int fd = open(f->path, O_RDONLY | O_CLOEXEC);
  if (fd < 0) return;
  struct stat st;
  const off_t size = fstat(fd, &st) == 0 ? st.st_size : 0;
  for (off_t at = 0; at < size; at += FETCH_BYTES) /* it takes no more at once */
    (void)posix_fadvise(fd, at, FETCH_BYTES, POSIX_FADV_WILLNEED);
  close(fd);
}

/* Writing medium values is limited by the disk, so compression speeds it up. Small values are limited by the CPU, and
 * compressing a large one would need another copy of it. */
static bool worth_compressing(const struct sort_item *items, size_t count) {
  size_t bytes = 0;
  for (size_t i = 0; i < count; i++) {
    if (items[i].op->record_bytes >= LARGE_VALUE_BYTES) return false;
    bytes += items[i].op->record_bytes;
  }
  return bytes > count * MEDIUM_FROM_BYTES;
}

struct store_file *bulk_make(struct bulk *b, const struct wal_op *head, size_t n, const struct sort_item *items,
                             size_t count) {
  struct store_file *f = b->files;
  while (f < b->files + FILES && atomic_exchange(&f->used, true)) f++;
  if (f == b->files + FILES) return NULL;
  char *err = NULL;
  rocksdb_sstfilewriter_t *w =
      rocksdb_sstfilewriter_create(b->env, worth_compressing(items, count) ? b->compressing : b->options);
  rocksdb_sstfilewriter_open(w, f->path, &err);
  if (!err) add_head(w, head, n, &err);
  if (!err) add_items(w, items, count, &err);
  if (!err) rocksdb_sstfilewriter_finish(w, &err);
  rocksdb_sstfilewriter_destroy(w);
  if (!err) return f;
  rocksdb_free(err);
  bulk_drop(f);
  return NULL;
}

void bulk_drop(struct store_file *f) {
  (void)unlink(f->path);
  atomic_store(&f->used, false);
}

/* RocksDB ingests files however far its compactions are behind, but it stalls ordinary writes. An empty write thus
 * waits for compactions without using memory. If it fails, RocksDB has a background error, which the caller checks. */
static void await_compactions(rocksdb_t *db) {
  char *err = NULL;
  rocksdb_writeoptions_t *options = rocksdb_writeoptions_create();
  rocksdb_writebatch_t *empty = rocksdb_writebatch_create();
  rocksdb_writeoptions_disable_WAL(options, 1);
  rocksdb_write(db, options, empty, &err);
  rocksdb_free(err);
  rocksdb_writebatch_destroy(empty);
  rocksdb_writeoptions_destroy(options);
}

int bulk_take(struct bulk *b, rocksdb_t *db, struct store_file *f) {
  const char *path = b->path;
  int rc = DW_OK;
  if (bulk_usable(b, db)) await_compactions(db);
  if (b->failed)
    rc = dw_fail(DW_IO,
                 "cannot ingest %s: an earlier RocksDB file ingestion failed, and the store must be reopened first",
                 path);
  else if (had_error(db))
    rc = dw_fail(DW_IO, "cannot ingest %s: RocksDB had a background error", path);
  else if (rename(f->path, path) != 0)
    rc = dw_fail_errno(errno, "rename %s to %s", f->path, path);
  bulk_drop(f);
  if (rc) return rc;
  char *err = NULL;
  rocksdb_ingest_external_file(db, &path, 1, b->ingest, &err);
  if (!err) return DW_OK;
  b->failed = true;
  rc = dw_fail(DW_IO, "%s: RocksDB: %s", path, err);
  rocksdb_free(err);
  return rc;
}
