/* The store on RocksDB, through its C API.
 *
 * The idea: one column family, RocksDB's own WAL off (ours is the log), and the marker put in the same
 * WriteBatch as the data. A WriteBatch reaches the memtable as a whole, a memtable reaches its SST file as a
 * whole, memtables reach the manifest in order: so whatever survives a crash is a prefix of the batches, and
 * its marker tells which. kPersistedTier reads skip the memtable, so the same marker key read through them
 * says what would survive a crash now.
 *
 *   write()   memtable: data + marker ---- flush ----> SST: data + marker
 *             marker(persisted = false)                marker(persisted = true)
 *
 * Fast batches. Our body grammar (wal/format.h) has deliberately the bytes of RocksDB's own WriteBatch records, so
 * a group of commits becomes one batch by copying:
 *
 *   | 0 x 8 (sequence) | count u32 | body | body | ... | system ops | put marker |
 *
 * A later RocksDB may change its bytes. open() therefore has RocksDB build a small batch and compares it with
 * what our grammar says; if they differ, every record goes through rocksdb_writebatch_put/_delete instead: the
 * same result, slower.
 *
 * RocksDB gets only validated bodies: one malformed batch makes it refuse all later writes of the handle. A background
 * error does the same; C has no resume, so the engine opens another one on a copy of the files (store_reopen.c).
 *
 * Threads: one writer at a time owns `batch`; the option objects are read-only after open; RocksDB does the
 * rest. */
#include "engine/store/prefetch_set.h"
#include "engine/store/rocksdb/bulk.h"
#include "engine/store/rocksdb/cache_admission.h"
#include "engine/store/rocksdb/rocksdb_internal.h"
#include "engine/store/rocksdb/rocksdb_process.h"
#include "engine/store/rocksdb/store_env.h"
#include "engine/store/sort.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <rocksdb/c.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "wal/base/bytes.h"
#include "wal/base/page_alloc.h"
#include "wal/base/status.h"

#define BATCH_HEADER_BYTES 12u
#define BATCH_KEEP_BYTES (256u << 10) /* a buffer that grew larger is given back after the write */
#define LARGE_BYTES (1u << 20)
#define BACKLOG_BODIES 1000u /* recent writes come as one body, large values as a few */
#define PERSISTED_TIER 2     /* rocksdb::kPersistedTier; the C API has no name for it */

/* Close to level0_slowdown_writes_trigger, a flush waits for a compaction. On a full disk it would wait forever. */
#define FLUSH_MAX_FILES 40

static const struct store_ops rocks_ops;

/* ---- errors -------------------------------------------------------------------------------- */

static bool starts_with(const char *s, const char *prefix) {
  return strncmp(s, prefix, strlen(prefix)) == 0;
}

/* RocksDB's status texts are "Kind: [subkind: ]message", the message with a path in it: anchor where possible,
 * so that a directory called "lock" means nothing. */
static int code_of(const char *msg) {
  if (dw_says_none_left(msg)) return DW_NO_MEMORY; /* whatever it could not do for that reason */
  if (strstr(msg, STORE_ENV_KEY_ERROR)) return DW_BAD_KEY;
  if (starts_with(msg, "Corruption")) return DW_CORRUPT;
  if (starts_with(msg, "IO error: No space left")) return DW_NO_SPACE;
  if (starts_with(msg, "Result incomplete: IO error: No space left")) return DW_NO_SPACE; /* during a write stall */
  if (starts_with(msg, "IO error: lock ") || starts_with(msg, "IO error: While lock file")) return DW_LOCKED;
  if (starts_with(msg, "Invalid argument") && strstr(msg, "create_if_missing is false")) return DW_NOT_FOUND;
  if (starts_with(msg, "Invalid argument: Directory exists")) return DW_INVALID;
  if (starts_with(msg, "Not implemented")) return DW_UNSUPPORTED;
  return DW_IO;
}

/* An empty file in the store's directory remembers corruption over a restart. It goes away with the store, and
 * RocksDB leaves it out of checkpoints. It does not hold RocksDB's message, which may quote keys. */
#define DAMAGED_FILE "DAMAGED"

struct damaged_path {
  char text[PATH_MAX + sizeof DAMAGED_FILE + 1];
};

static struct damaged_path damaged_path(const char *dir) {
  struct damaged_path p;
  snprintf(p.text, sizeof p.text, "%s/" DAMAGED_FILE, dir);
  return p;
}

static bool is_marked_damaged(const char *dir) {
  return access(damaged_path(dir).text, F_OK) == 0;
}

/* The file is not synced, because the caller may serve clients. If it is lost, the next failed read creates it again.
 */
static void mark_damaged(const char *dir) {
  const int fd = open(damaged_path(dir).text, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
  if (fd >= 0) close(fd);
}

static void report_corruption(const struct rocks *r, const char *why) {
  if (!r->read_only) mark_damaged(r->dir);
  r->damaged(r->damaged_arg, DW_CORRUPT, why);
}

/* A compaction that meets corruption arrives here too, as the error of the next write. */
int rocks_fail(const struct rocks *r, char *err) {
  if (!err) return DW_OK;
  if (r->damaged && code_of(err) == DW_CORRUPT) report_corruption(r, err);
  int rc = store_reads.memory_only && (starts_with(err, "Result incomplete") || starts_with(err, "Operation timed out"))
               ? DW_WOULD_BLOCK
               : dw_fail(code_of(err), "%s: RocksDB: %s", r->dir, err);
  if (rc == DW_NO_MEMORY && dw_says_none_left(err) != ENOMEM) dw_fail_reason(rc, REASON_NO_DESCRIPTORS);
  rocksdb_free(err);
  return rc;
}

int rocks_fail_read(const struct rocks *r, char *err) {
  const int rc = err ? code_of(err) : DW_OK;
  if (r->damaged && (rc == DW_BAD_KEY || (rc == DW_IO && starts_with(err, "IO error"))))
    r->damaged(r->damaged_arg, rc, err);
  return rocks_fail(r, err);
}

#define BLOCK_CACHE_TIER 1 /* rocksdb::kBlockCacheTier; the C API has no name for it */

/* RocksDB ignores the read tier when it needs an index partition. It does check the deadline before it reads one from
 * the file, so a deadline in the past prevents that read. */
void rocks_forbid_io(rocksdb_readoptions_t *o) {
  rocksdb_readoptions_set_read_tier(o, BLOCK_CACHE_TIER);
  rocksdb_readoptions_set_deadline(o, 1);
}

static int fail_read_only(const struct rocks *r, const char *what) {
  return dw_fail(DW_READ_ONLY, "%s: %s refused: the store is open read-only", r->dir, what);
}

/* ---- batches ------------------------------------------------------------------------------- */

static int append_record(struct buf *b, uint8_t type, const void *key, uint32_t klen, const void *val, uint32_t vlen) {
  int rc = buf_reserve(b, 11 + (size_t)klen + vlen);
  if (rc) return rc;
  uint8_t *p = b->data + b->len;
  *p++ = type;
  p += varint32_put(p, klen);
  if (klen) memcpy(p, key, klen);
  p += klen;
  if (type == OP_PUT) {
    p += varint32_put(p, vlen);
    if (vlen) memcpy(p, val, vlen);
    p += vlen;
  }
  b->len = (size_t)(p - b->data);
  return DW_OK;
}

static int begin_batch(struct buf *b) {
  static const uint8_t zero[BATCH_HEADER_BYTES];
  b->len = 0;
  return buf_append(b, zero, sizeof zero);
}

/* Does RocksDB's batch have the bytes that our grammar says? Keys and values long enough for varints of
 * two bytes. */
static int same_bytes(bool *same) {
  char key[200], val[300];
  memset(key, 'k', sizeof key);
  memset(val, 'v', sizeof val);
  struct buf ours = {0};
  int rc = begin_batch(&ours);
  if (!rc) rc = append_record(&ours, OP_PUT, key, sizeof key, val, sizeof val);
  if (!rc) rc = append_record(&ours, OP_DELETE, key, sizeof key, NULL, 0);
  if (!rc) rc = append_record(&ours, OP_PUT, key, 1, NULL, 0);
  if (!rc) {
    put_u32(ours.data + 8, 3);
    rocksdb_writebatch_t *theirs = rocksdb_writebatch_create();
    rocksdb_writebatch_put(theirs, key, sizeof key, val, sizeof val);
    rocksdb_writebatch_delete(theirs, key, sizeof key);
    rocksdb_writebatch_put(theirs, key, 1, val, 0);
    size_t n;
    const char *data = rocksdb_writebatch_data(theirs, &n);
    *same = n == ours.len && memcmp(data, ours.data, n) == 0;
    rocksdb_writebatch_destroy(theirs);
  }
  buf_free(&ours);
  return rc;
}

static int fast_batch(struct rocks *r, const struct store_body *bodies, size_t n, const struct wal_op *system,
                      size_t n_system, const uint8_t *marker, rocksdb_writebatch_t **out) {
  struct buf *b = &r->batch;
  size_t total = BATCH_HEADER_BYTES + 128; /* and the marker */
  uint64_t ops = 0;
  for (size_t i = 0; i < n; i++) total += bodies[i].n, ops += bodies[i].op_count;
  b->len = 0;
  int rc = buf_reserve(b, total);
  if (!rc) rc = begin_batch(b);
  if (rc) return rc;
  uint64_t count = ops + n_system + 1;
  if (ops >= STORE_SORT_MIN) {
    if ((rc = store_sort(bodies, n, ops, &r->sort, b))) return rc;
  } else {
    for (size_t i = 0; i < n; i++)
      if ((rc = buf_append(b, bodies[i].data, bodies[i].n))) return rc;
  }
  for (size_t i = 0; i < n_system; i++) {
    if ((rc = append_record(b, system[i].type, system[i].key, system[i].klen, system[i].val, system[i].vlen))) {
      return rc;
    }
  }
  if ((rc = append_record(b, OP_PUT, STORE_MARKER_KEY, STORE_MARKER_KEY_BYTES, marker, STORE_MARKER_BYTES))) return rc;
  if (count > UINT32_MAX)
    return dw_fail(DW_INVALID, "cannot write %llu records to the store: too many for one RocksDB write batch",
                   (unsigned long long)count);
  put_u32(b->data + 8, (uint32_t)count);
  *out = rocksdb_writebatch_create_from((const char *)b->data, b->len);
  return DW_OK;
}

static void batch_op(rocksdb_writebatch_t *wb, const struct wal_op *op) {
  if (op->type == OP_PUT) {
    rocksdb_writebatch_put(wb, (const char *)op->key, op->klen, (const char *)op->val, op->vlen);
  } else if (op->type == OP_DELETE_RANGE) { /* all of a namespace; why in one byte: HINT_INSERTS */
    rocksdb_writebatch_delete_range(wb, (const char *)op->key, 1, (const char *)op->val, 1);
  } else {
    rocksdb_writebatch_delete(wb, (const char *)op->key, op->klen);
  }
}

static int slow_batch(const struct store_body *bodies, size_t n, const struct wal_op *system, size_t n_system,
                      const uint8_t *marker, rocksdb_writebatch_t **out) {
  rocksdb_writebatch_t *wb = rocksdb_writebatch_create();
  for (size_t i = 0; i < n; i++) {
    size_t off = 0;
    struct wal_op op;
    int rc;
    while ((rc = body_next_op(bodies[i].data, bodies[i].n, &off, &op)) == DW_OK) batch_op(wb, &op);
    if (rc != DW_NOT_FOUND) {
      rocksdb_writebatch_destroy(wb);
      return rc;
    }
  }
  for (size_t i = 0; i < n_system; i++) batch_op(wb, &system[i]);
  rocksdb_writebatch_put(wb, STORE_MARKER_KEY, STORE_MARKER_KEY_BYTES, (const char *)marker, STORE_MARKER_BYTES);
  *out = wb;
  return DW_OK;
}

static size_t bytes_of(const struct store_body *bodies, size_t n) {
  size_t bytes = 0;
  for (size_t i = 0; i < n; i++) bytes += bodies[i].n;
  return bytes;
}

/* Without memory RocksDB ends the process (an exception that nobody catches). So before it copies much: is there as
 * much? Others may take it meanwhile, but as a rule a lack of it is found here, and told. */
static int room_for(size_t bytes) {
  if (bytes < LARGE_BYTES) return DW_OK;
  void *there = pages_new(bytes);
  if (!there) return dw_fail_nomem(bytes);
  pages_free(there, bytes);
  return DW_OK;
}

static int write_batch(struct rocks *r, const struct store_body *bodies, size_t n, const struct wal_op *system,
                       size_t n_system, const uint8_t *marker) {
  rocksdb_writebatch_t *wb = NULL;
  int rc = room_for(2 * bytes_of(bodies, n)); /* the batch, and the memtable */
  if (rc) return rc;
  rc = r->slow_batches ? slow_batch(bodies, n, system, n_system, marker, &wb)
                       : fast_batch(r, bodies, n, system, n_system, marker, &wb);
  if (rc) return rc;
  char *err = NULL;
  const bool may = process_enter();
  if (may) rocksdb_write(r->db, r->write, wb, &err);
  if (may) process_leave();
  rocksdb_writebatch_destroy(wb);
  return may ? rocks_fail(r, err) : DW_CLOSED;
}

static _Thread_local bool ours;

void store_thread_uncounted(void) {
  rocksdb_set_perf_level(rocksdb_disable);
  ours = true;
}

bool store_thread_is_uncounted(void) {
  return ours;
}

/* Any thread: it has buffers of its own. */
static struct store_file *rocks_make(struct store *s, const struct store_body *bodies, size_t n,
                                     const struct wal_op *system, size_t n_system, const struct wal_pos *pos) {
  struct rocks *r = rocks_of(s);
  if (r->read_only || bytes_of(bodies, n) < r->file_bytes || store_check_system_ops(system, n_system) ||
      !bulk_usable(r->bulk, r->db))
    return NULL;
  uint8_t marker[STORE_MARKER_BYTES];
  store_marker_make(s, pos, marker);
  uint64_t ops = 0;
  for (size_t i = 0; i < n; i++) ops += bodies[i].op_count;
  if (ops && room_for(2 * bytes_of(bodies, n) / ops))
    return NULL; /* it has one block at a time, as large as its values */
  struct wal_op *head = malloc((n_system + 1) * sizeof *head);
  if (!head) return NULL;
  if (n_system) memcpy(head, system, n_system * sizeof *head);
  head[n_system] =
      (struct wal_op){OP_PUT, (const uint8_t *)STORE_MARKER_KEY, STORE_MARKER_KEY_BYTES, marker, STORE_MARKER_BYTES};
  /* Not malloc's, which would keep as much for each thread that has ever made a file: page_alloc.h. */
  const size_t sort_bytes = pages_all_used(store_sort_bytes(ops) + 1);
  struct buf sort = {.data = pages_new(sort_bytes), .cap = sort_bytes};
  const struct sort_item *items;
  size_t count;
  struct store_file *file = NULL;
  if (sort.data && store_sort_items(bodies, n, ops, &sort, &items, &count) == DW_OK && process_enter()) {
    file = bulk_make(r->bulk, head, n_system + 1, items, count);
    process_leave();
  }
  pages_free(sort.data, sort_bytes);
  free(head);
  return file;
}

static int rocks_take(struct store *s, struct store_file *file, const struct wal_pos *pos) {
  (void)pos; /* it is in the file */
  if (!process_enter()) {
    bulk_drop(file);
    return DW_CLOSED;
  }
  int rc = bulk_take(rocks_of(s)->bulk, rocks_of(s)->db, file);
  process_leave();
  return rc;
}

static int write_file_or_batch(struct store *s, const struct store_body *bodies, size_t n, const struct wal_op *system,
                               size_t n_system, const struct wal_pos *pos) {
  struct rocks *r = rocks_of(s);
  struct store_file *file = rocks_make(s, bodies, n, system, n_system, pos);
  if (file && n < BACKLOG_BODIES) bulk_fetch_back(file);
  if (file && rocks_take(s, file, pos) == DW_OK) return DW_OK;
  uint8_t marker[STORE_MARKER_BYTES];
  store_marker_make(s, pos, marker);
  const int rc = write_batch(r, bodies, n, system, n_system, marker);
  if (r->batch.cap > BATCH_KEEP_BYTES) buf_free(&r->batch);
  if (r->sort.cap > BATCH_KEEP_BYTES) buf_free(&r->sort);
  return rc;
}

static int rocks_write(struct store *s, const struct store_body *bodies, size_t n, const struct wal_op *system,
                       size_t n_system, const struct wal_pos *pos) {
  struct rocks *r = rocks_of(s);
  if (r->read_only) return fail_read_only(r, "write");
  int rc = store_check_system_ops(system, n_system);
  if (rc) return rc;
  deletes_begin_write(r, bodies, n);
  rc = write_file_or_batch(s, bodies, n, system, n_system, pos);
  deletes_end_write(r, rc == DW_OK);
  return rc;
}

/* A bit for each namespace. */
static uint32_t emptied_by(const struct store_body *bodies, size_t n) {
  uint32_t spaces = 0;
  for (size_t i = 0; i < n; i++) {
    size_t off = 0;
    struct wal_op op;
    while (body_next_op(bodies[i].data, bodies[i].n, &off, &op) == DW_OK)
      if (op.type == OP_DELETE_RANGE) spaces |= 1u << op.key[0] % 32;
  }
  return spaces;
}

/* Record by record: their order counts, and the bytes of a range are not RocksDB's. */
static int rocks_write_emptying(struct store *s, const struct store_body *bodies, size_t n, const struct wal_op *system,
                                size_t n_system, const struct wal_pos *pos) {
  struct rocks *r = rocks_of(s);
  rocksdb_writebatch_t *wb = NULL;
  uint8_t marker[STORE_MARKER_BYTES];
  char *err = NULL;
  if (r->read_only) return fail_read_only(r, "write");
  if (!process_enter()) return DW_CLOSED;
  store_marker_make(s, pos, marker);
  int rc = store_check_system_ops(system, n_system);
  if (rc == DW_OK) rc = room_for(2 * bytes_of(bodies, n));
  if (rc == DW_OK) rc = slow_batch(bodies, n, system, n_system, marker, &wb);
  if (rc == DW_OK) {
    deletes_begin_write(r, bodies, n);
    reclaim_write(r, wb, emptied_by(bodies, n), &err);
    deletes_end_write(r, !err);
    rocksdb_writebatch_destroy(wb);
  }
  process_leave();
  return rc ? rc : rocks_fail(r, err);
}

/* ---- open and close ------------------------------------------------------------------------ */

static void rocks_free(struct rocks *r) {
  if (r->read) rocksdb_readoptions_destroy(r->read);
  if (r->read_passing) rocksdb_readoptions_destroy(r->read_passing);
  if (r->read_cached) rocksdb_readoptions_destroy(r->read_cached);
  if (r->read_persisted) rocksdb_readoptions_destroy(r->read_persisted);
  if (r->write) rocksdb_writeoptions_destroy(r->write);
  if (r->cache) rocksdb_cache_destroy(r->cache);
  bulk_destroy(r->bulk);
  if (!atomic_load(&exit_guard_closed)) store_env_destroy(r->env); /* at exit, RocksDB stays open */
  pthread_mutex_destroy(&r->seen_mu);
  buf_free(&r->batch);
  buf_free(&r->sort);
  free(r);
}

static int rocks_marker(struct store *s, bool persisted, struct wal_pos *pos);

static int start_bulk(struct rocks *r) {
  rocksdb_options_t *o = rocks_bulk_options();
  const int rc = rocks_file_system_attach(r, &o);
  return rc || (r->bulk = bulk_create(r->dir, o)) ? rc : dw_fail_nomem(strlen(r->dir));
}

static int open_db(const char *dir, const struct store_options *opt, struct store **out) {
  if (strlen(dir) >= PATH_MAX) return dw_fail(DW_INVALID, "%s: path too long", dir);
  struct rocks *r = calloc(1, sizeof *r);
  if (!r) return dw_fail_nomem(sizeof *r);
  r->base.ops = &rocks_ops;
  strcpy(r->dir, dir);
  r->read_only = opt->read_only;
  r->loading = opt->loading;
  r->counts = opt->counts;
  r->file_bytes = opt->file_bytes ? opt->file_bytes : STORE_BULK_BYTES;
  bool same = false;
  int rc = same_bytes(&same);
  if (rc == DW_OK) rc = rocks_encryption_check(r, opt);
  if (rc == DW_OK) rc = rocks_file_system_create(r, opt);
  if (rc) {
    free(r);
    return rc;
  }
  pthread_mutex_init(&r->seen_mu, NULL);
  r->slow_batches = opt->force_slow_batches || !same;
  r->read = rocksdb_readoptions_create();
  r->read_passing = rocksdb_readoptions_create();
  rocksdb_readoptions_set_fill_cache(r->read_passing, 0);
  r->read_cached = rocksdb_readoptions_create();
  rocks_forbid_io(r->read_cached);
  r->read_persisted = rocksdb_readoptions_create();
  rocksdb_readoptions_set_read_tier(r->read_persisted, PERSISTED_TIER);
  r->write = rocksdb_writeoptions_create();
  rocksdb_writeoptions_disable_WAL(r->write, 1);

  char *err = NULL;
  if (opt->block_cache_bytes) r->cache = rocks_cache(opt->block_cache_bytes);
  r->cache_bytes = opt->block_cache_bytes;
  rocksdb_options_t *o = rocks_options(opt, r->cache);
  if (opt->pause_compactions) rocksdb_options_set_disable_auto_compactions(o, 1);
  rc = rocks_file_system_attach(r, &o);
  if (rc == DW_OK) rc = process_open(o, dir, opt->read_only, &r->db, &err);
  if (err && !opt->read_only && bulk_restore(dir, err)) {
    rocksdb_free(err);
    err = NULL;
    rc = process_open(o, dir, false, &r->db, &err);
  }
  if (o) rocksdb_options_destroy(o);
  if (rc) {
    rocks_free(r);
    return rc;
  }
  if (err) {
    /* A read-only open has no create_if_missing to complain about: it just misses CURRENT. */
    bool missing = opt->read_only && strstr(err, "No such file or directory") && strstr(err, "/CURRENT");
    const bool too_many = opt->beside && strstr(err, "Too many open files");
    rc = rocks_encryption_explain(r, rocks_fail(r, err));
    if (too_many)
      rc = dw_fail_prefix(DW_NO_MEMORY,
                          "cannot keep all RocksDB table files open; raise the file descriptor limit (ulimit -n)");
    if (missing) rc = dw_fail(DW_NOT_FOUND, "%s: the directory contains no RocksDB store", dir);
    rocks_free(r);
    return rc;
  }
  struct wal_pos pos; /* a store whose marker can't be read is of no use */
  rc = rocks_marker(&r->base, false, &pos);
  if (rc == DW_OK && !opt->read_only) rc = start_bulk(r);
  if (rc) {
    process_close(r->db);
    rocks_free(r);
    return rc;
  }
  r->damaged = opt->damaged;
  r->damaged_arg = opt->damaged_arg;
  if (r->damaged && is_marked_damaged(dir))
    r->damaged(r->damaged_arg, DW_CORRUPT,
               "corruption was found before the store was last opened; see the earlier log");
  reclaim_open(r, opt);
  *out = &r->base;
  return DW_OK;
}

/* Its options are looked up by name already, in tables that exit() destructs. */
static int rocks_open(const char *dir, const struct store_options *opt, struct store **out) {
  if (!process_enter()) return DW_CLOSED;
  int rc = open_db(dir, opt, out);
  process_leave();
  return rc;
}

static void rocks_cached_in_front(struct store *s, uint64_t bytes) {
  struct rocks *r = rocks_of(s);
  if (r->cache) rocksdb_cache_set_capacity(r->cache, bytes < r->cache_bytes ? r->cache_bytes - bytes : 0);
}

static int rocks_flush(struct store *s, bool wait) {
  struct rocks *r = rocks_of(s);
  if (r->read_only) return fail_read_only(r, "flush");
  if (!r->reclaim.paused && !r->space.paused && (r->space.held || space_other_errors(r)) &&
      bulk_level0_files(r->db) >= FLUSH_MAX_FILES)
    return dw_fail(DW_NO_SPACE,
                   "%s: cannot flush: compactions have failed, and too many level-0 files are waiting for compaction",
                   r->dir);
  if (!process_enter()) return DW_CLOSED;
  char *err = NULL;
  rocksdb_flushoptions_t *o = rocksdb_flushoptions_create();
  rocksdb_flushoptions_set_wait(o, wait);
  rocksdb_flush(r->db, o, &err);
  rocksdb_flushoptions_destroy(o);
  process_leave();
  if (err && !wait &&
      starts_with(err, "Operation failed. Try again")) { /* it has stopped writes and is flushing already */
    rocksdb_free(err);
    return DW_OK;
  }
  return rocks_fail(r, err);
}

/* The flush only saves the next open a replay: its failure loses nothing. */
static void rocks_close(struct store *s) {
  if (!s) return;
  struct rocks *r = rocks_of(s);
  reclaim_close(r);
  if (!r->read_only) (void)rocks_flush(s, true);
  process_close(r->db);
  rocks_free(r);
}

/* ---- reading ------------------------------------------------------------------------------- */

/* Not rocksdb_get: its copy goes to what malloc gave without a look at it, and a process that has no memory left for
 * one large value would end there. */
int rocks_look_with(struct rocks *r, const rocksdb_readoptions_t *o, const void *key, size_t klen, store_see_fn see,
                    void *arg) {
  if (!process_enter()) return DW_CLOSED;
  char *err = NULL;
  size_t n = 0;
  int rc = DW_NOT_FOUND;
  rocksdb_pinnableslice_t *pinned = rocksdb_get_pinned(r->db, o, key, klen, &err);
  if (pinned) {
    const char *val = rocksdb_pinnableslice_value(pinned, &n);
    /* If a table file is not open, a read without I/O reports success and an empty value, whatever the file holds. */
    rc = !n && store_reads.memory_only ? DW_WOULD_BLOCK : see(arg, val, n);
    rocksdb_pinnableslice_destroy(pinned);
  }
  process_leave();
  return err ? rocks_fail_read(r, err) : rc;
}

#define PROBE_MISSES 32u /* the highest miss score */
#define PROBE_EVERY 16u  /* from half of that score on, only one lookup in this many tries the block cache */

/* A miss costs a third of a read from the kernel's page cache, and an I/O thread then repeats the work. So a thread
 * whose lookups mostly miss stops trying. A hit counts double, because it saves the handoff to another thread. */
static int look_without_io(struct rocks *r, const void *key, size_t klen, store_see_fn see, void *arg) {
  static _Thread_local unsigned misses, skipped;
  if (misses >= PROBE_MISSES / 2 && ++skipped % PROBE_EVERY) return DW_WOULD_BLOCK;
  const int rc = rocks_look_counted(r, r->read_cached, key, klen, see, arg);
  if (rc == DW_WOULD_BLOCK)
    misses += misses < PROBE_MISSES;
  else
    misses -= misses < 2 ? misses : 2;
  return rc;
}

#define LOOKS_A_GLANCE 256u /* at how full the cache is, which takes its locks */

static int rocks_look(struct store *s, const void *key, size_t klen, store_see_fn see, void *arg) {
  static _Thread_local struct admit mine;
  static _Thread_local unsigned looks;
  struct rocks *r = rocks_of(s);
  if (store_reads.memory_only) return look_without_io(r, key, klen, see, arg);
  if (++looks % LOOKS_A_GLANCE == 0 && r->cache)
    atomic_store_explicit(&r->cache_full,
                          rocksdb_cache_get_usage(r->cache) > rocksdb_cache_get_capacity(r->cache) / 16 * 15,
                          memory_order_relaxed);
  const bool stays = !atomic_load_explicit(&r->cache_full, memory_order_relaxed) || admit(&mine, key, klen);
  return rocks_look_counted(r, stays ? r->read : r->read_passing, key, klen, see, arg);
}

static int see_marker(void *pos, const char *val, size_t n) {
  return store_marker_decode(val, n, pos);
}

int rocks_read_marker(struct rocks *r, const rocksdb_readoptions_t *o, struct wal_pos *pos) {
  int rc = rocks_look_with(r, o, STORE_MARKER_KEY, STORE_MARKER_KEY_BYTES, see_marker, pos);
  if (rc == DW_NOT_FOUND) {
    memset(pos, 0, sizeof *pos);
    return DW_OK;
  }
  return rc ? dw_fail_prefix(rc, "%s", r->dir) : DW_OK;
}

/* What files say is asked for again and again, also on an idle node, and in files of former releases the marker may
 * share its block with a value of many megabytes. So they are read again only when there are others. The number is
 * taken first: what is read then is of those files, or of newer ones. */
static int persisted_marker(struct rocks *r, struct wal_pos *pos) {
  const uint64_t version = rocks_property(r->db, "rocksdb.current-super-version-number");
  pthread_mutex_lock(&r->seen_mu);
  const bool known = version && version == r->seen_version;
  if (known) *pos = r->seen;
  pthread_mutex_unlock(&r->seen_mu);
  if (known) return DW_OK;
  int rc = rocks_read_marker(r, r->read_persisted, pos);
  if (rc) return rc;
  pthread_mutex_lock(&r->seen_mu);
  if (version > r->seen_version) r->seen_version = version, r->seen = *pos;
  pthread_mutex_unlock(&r->seen_mu);
  return DW_OK;
}

static int rocks_marker(struct store *s, bool persisted, struct wal_pos *pos) {
  struct rocks *r = rocks_of(s);
  return persisted ? persisted_marker(r, pos) : rocks_read_marker(r, r->read, pos);
}

static int rocks_checkpoint(struct store *s, const char *dir) {
  struct rocks *r = rocks_of(s);
  return r->read_only ? fail_read_only(r, "checkpoint") : rocks_create_checkpoint(r, dir, 0);
}

static int rocks_copy(struct store *s, const char *dir) {
  const int rc = rocks_create_checkpoint(rocks_of(s), dir, UINT64_MAX);
  if (rc == DW_OK && is_marked_damaged(rocks_of(s)->dir)) mark_damaged(dir); /* the copy replaces this store */
  return rc;
}

static void rocks_health(struct store *s, struct store_health *h) {
  struct rocks *r = rocks_of(s);
  reclaim_health(r, h); /* first: the other fields then show the result of a finished compaction */
  h->background_errors = space_other_errors(r);
  h->write_stopped = rocks_property(r->db, "rocksdb.is-write-stopped") != 0;
  h->delayed_write_rate = rocks_property(r->db, "rocksdb.actual-delayed-write-rate");
  h->memtable_bytes = rocks_property(r->db, "rocksdb.cur-size-all-mem-tables");
  h->sst_bytes = rocks_property(r->db, "rocksdb.total-sst-files-size");
  h->approximate_keys = rocks_property(r->db, "rocksdb.estimate-num-keys");
  h->merge_backlog_bytes = rocks_property(r->db, "rocksdb.estimate-pending-compaction-bytes");
  h->unmerged_files = (uint64_t)bulk_level0_files(r->db);
  h->block_cache_bytes = rocks_property(r->db, "rocksdb.block-cache-usage");
  h->flush_pending = rocks_property(r->db, "rocksdb.mem-table-flush-pending") != 0;
  h->large_writes = r->bulk ? bulk_room(r->bulk, r->db) : 0;
}

static const struct store_ops rocks_ops = {
    .name = "rocksdb",
    .open = rocks_open,
    .close = rocks_close,
    .write = rocks_write,
    .write_emptying = rocks_write_emptying,
    .make = rocks_make,
    .take = rocks_take,
    .drop = bulk_drop,
    .look = rocks_look,
    .marker = rocks_marker,
    .flush = rocks_flush,
    .checkpoint = rocks_checkpoint,
    .copy = rocks_copy,
    .health = rocks_health,
    .reclaim = rocks_reclaim,
    .rewrite = rocks_rewrite,
    .check_rewrite = rocks_check_rewrite,
    .cached_in_front = rocks_cached_in_front,
    .iter_create = rocks_iter_create,
    .iter_range = rocks_iter_range,
    .iter_destroy = rocks_iter_destroy,
    .iter_seek = rocks_iter_seek,
    .iter_first = rocks_iter_first,
    .iter_last = rocks_iter_last,
    .iter_next = rocks_iter_next,
    .iter_prev = rocks_iter_prev,
    .iter_valid = rocks_iter_valid,
    .iter_key = rocks_iter_key,
    .iter_value = rocks_iter_value,
    .iter_status = rocks_iter_status,
    .snap_create = rocks_snap_create,
    .snap_destroy = rocks_snap_destroy,
    .snap_marker = rocks_snap_marker,
    .snap_look = rocks_snap_look,
    .snap_iter = rocks_snap_iter,
    .iter_settled = rocks_iter_settled,
    .iter_space = rocks_iter_space,
};

const struct store_ops *store_rocksdb(void) {
  return &rocks_ops;
}
