/* See wal_overlay.h.
 *
 *   store's files  |  known committed     |  ?               |  being written
 *                from                 known                log_end
 *
 * A commit is known to be committed if a later block says so in its commit_lsn, or if the writer has published it as
 * applied. Later commits are treated as after a crash of the writer (role.c). If this node began the log's last
 * epoch, commits that need no followers count as committed, up to the first block that waits for followers, even if
 * they have acknowledged it. Once the writer has exited, semi-sync commits count too, because clients may have
 * received OK for them. On a follower none of the later commits count.
 *
 * For a delayed follower the overlay ends at its applied position. The rest of its log may be large and is not read.
 *
 * Each block must follow the previous one by LSN and chain hash, starting at the store's applied position. So a log
 * that was truncated, trimmed or recycled during the read, or that belongs to another history, appears as a gap and
 * is never returned as data. */
#include "engine/lifecycle/wal_overlay.h"

#include <stdlib.h>
#include <string.h>

#include "engine/apply/apply_v2.h"
#include "engine/format/features.h"
#include "engine/role/epochs.h"
#include "engine/store/readonly_overlay.h"
#include "wal/base/status.h"

#define RUN_FIRST_BYTES (1u << 20)
#define RUN_MAX_BYTES (256u << 20) /* or one block, if that is larger */

typedef unsigned long long ull;

struct reading {
  struct wal_overlay *v;
  struct wal_pos at;       /* the position after the last block read */
  bool reached;            /* the read has reached the store's applied position */
  bool enough;             /* stop reading a delayed follower's log */
  dw_lsn known;            /* the highest LSN known to be committed */
  struct wal_block **held; /* blocks not yet known to be committed; too few to need a ring buffer */
  size_t held_count, held_cap;
  struct run_bytes *in; /* the run that is being filled */
  size_t len, cap;
  uint64_t ops;
  struct v2_keys keys; /* since the first block that deletes a range */
  struct buf raw, sort;
  int rc;
};

/* ---- operations ------------------------------------------------------------------------------- */

static int run_end(struct reading *r) {
  struct wal_overlay *v = r->v;
  if (!r->ops) return DW_OK;
  if (v->count == WAL_OVERLAY_RUNS)
    return dw_fail(DW_NO_MEMORY, "the log holds more unflushed data than a read-only open can load into memory");
  int rc = run_make(r->in, 0, r->len, (uint32_t)r->ops, &r->sort, &v->runs[v->count]);
  if (rc) return rc;
  v->count++;
  run_bytes_unref(r->in); /* the run has its own reference */
  r->in = NULL;
  r->len = r->cap = 0;
  r->ops = 0;
  return DW_OK;
}

static int ensure_capacity(struct reading *r, size_t bytes) {
  if (r->len && r->len + bytes > RUN_MAX_BYTES) {
    int rc = run_end(r);
    if (rc) return rc;
  }
  if (r->len + bytes <= r->cap) return DW_OK;
  size_t cap = r->cap ? r->cap : RUN_FIRST_BYTES;
  while (cap < r->len + bytes) cap *= 2;
  struct run_bytes *in = run_bytes_new(cap);
  if (!in) return dw_fail_nomem(cap);
  if (r->len) memcpy(in->data, r->in->data, r->len);
  run_bytes_unref(r->in);
  r->in = in;
  r->cap = cap;
  return DW_OK;
}

static int append(struct reading *r, const struct store_body *bodies, size_t n) {
  size_t bytes = 0;
  for (size_t i = 0; i < n; i++) bytes += bodies[i].n;
  int rc = ensure_capacity(r, bytes);
  for (size_t i = 0; rc == DW_OK && i < n; i++) {
    memcpy(r->in->data + r->len, bodies[i].data, bodies[i].n);
    r->len += bodies[i].n;
    r->ops += bodies[i].op_count;
  }
  return rc;
}

/* Layers the operations read so far over the store's files, so that a range delete can find all of its keys. */
static int begin_ranges(struct reading *r) {
  struct wal_overlay *v = r->v;
  struct store *files = v->store;
  int rc = run_end(r);
  if (rc) return rc;
  v->store = NULL;
  rc = readonly_overlay_create(files, v->runs, v->count, &v->end, &v->store);
  v->count = 0;
  r->keys.store = v->store;
  return rc;
}

/* Adds a version 2 block, or any block after one that deletes a range. */
static int take_v2(struct reading *r, uint32_t commits, const uint8_t *raw, size_t n) {
  struct store_body *bodies = calloc(commits, sizeof *bodies);
  struct v2_bodies made = {0};
  struct v2_summary newer = {0};
  struct wal_commit c;
  size_t off = 0, count = 0;
  if (!bodies) return dw_fail_nomem(commits * sizeof *bodies);
  while (count < commits && payload_next_commit(raw, n, &off, &c) == DW_OK)
    bodies[count++] = (struct store_body){c.body, c.body_bytes, c.op_count};
  int rc = v2_summarize(&newer, bodies, 0, count);
  if (rc == DW_OK && newer.tag) atomic_store_explicit(&r->v->store->value_tag, newer.tag, memory_order_relaxed);
  if (rc == DW_OK) r->v->store->features |= newer.features;
  if (rc == DW_OK && newer.ranged && !r->keys.store) rc = begin_ranges(r);
  if (rc == DW_OK && r->keys.store) {
    rc = v2_resolve(&r->keys, bodies, count, count, &made);
    if (rc == DW_OK) rc = append(r, made.bodies, made.n);
  } else if (rc == DW_OK) {
    rc = append(r, bodies, count);
  }
  v2_bodies_free(&made);
  free(bodies);
  return rc;
}

/* Ends the overlay before data that needs a newer release. A node of this release also stops applying there. */
static int end_before_newer(struct reading *r) {
  dw_error_copy(r->v->newer, sizeof r->v->newer);
  return DW_OK;
}

/* Adds the commits of a committed block, up to LSN `last`. */
static int take(struct reading *r, const struct wal_block *b, dw_lsn last) {
  const uint8_t *raw;
  size_t n, off = 0;
  uint64_t ops = 0;
  struct wal_commit c;
  const struct wal_pos end = {last, b->h.epoch, b->h.chain};
  uint32_t commits = (uint32_t)(last + 1 - b->h.first_lsn);
  if (r->v->newer[0]) return DW_OK;
  if (b->h.kind == BLOCK_EPOCH) {
    r->v->end = end;
    return DW_OK;
  }
  int rc = features_readable(r->v->supported_features, b->h.flags, "the log");
  if (rc == DW_OK) rc = wal_block_raw(b, &r->raw, &raw, &n);
  if (rc == DW_OK) rc = payload_validate(raw, n, b->h.commit_count, b->h.version, &ops);
  const bool newer = b->h.version != WAL_BLOCK_PLAIN || r->keys.store;
  if (rc == DW_OK) rc = newer ? take_v2(r, commits, raw, n) : ensure_capacity(r, n);
  if (rc) dw_fail_prefix(rc, "block of LSN %llu", (ull)b->h.first_lsn);
  if (rc == DW_UNSUPPORTED) return end_before_newer(r);
  if (rc) return rc;
  r->v->end = end;
  if (newer) return DW_OK;
  while (commits-- && payload_next_commit(raw, n, &off, &c) == DW_OK) {
    memcpy(r->in->data + r->len, c.body, c.body_bytes);
    r->len += c.body_bytes;
    r->ops += c.op_count;
  }
  return DW_OK;
}

/* ---- blocks ----------------------------------------------------------------------------------- */

/* Adds the first n pending blocks, which are committed. */
static int take_held(struct reading *r, size_t n) {
  int rc = DW_OK;
  for (size_t i = 0; i < n; i++) {
    if (rc == DW_OK) rc = take(r, r->held[i], block_last_lsn(&r->held[i]->h));
    wal_block_unref(r->held[i]);
  }
  if (!n) return DW_OK;
  r->held_count -= n;
  memmove(r->held, r->held + n, r->held_count * sizeof(struct wal_block *));
  return rc;
}

/* Adds the pending blocks that are known to be committed. An epoch record is added only with the commit that follows
 * it. */
static int take_known(struct reading *r) {
  size_t n = 0;
  for (size_t i = 0; i < r->held_count && block_last_lsn(&r->held[i]->h) <= r->known; i++)
    if (r->held[i]->h.kind != BLOCK_EPOCH) n = i + 1;
  return take_held(r, n);
}

static int take_applied(struct reading *r) {
  for (size_t i = 0; i < r->held_count; i++) {
    const struct block_header *h = &r->held[i]->h;
    if (block_last_lsn(h) == r->v->applied.lsn && hash128_eq(&h->chain, &r->v->applied.chain))
      return take_held(r, i + 1);
  }
  return DW_OK;
}

/* Call after reading the log. A writer that starts later has written none of the blocks that were read. */
static bool writer_is_gone(const struct wal_overlay *v) {
  bool there = true;
  return v->env->ops->locked && v->env->ops->locked(v->env, v->lock, &there) == DW_OK && !there;
}

static int take_implicitly_committed(struct reading *r) {
  const struct wal_overlay *v = r->v;
  size_t n = 0;
  if (!r->held_count || v->follows || v->lags || v->last_owner != v->node_id) return DW_OK;
  const int most = v->promised_epoch <= r->at.epoch && writer_is_gone(v) ? DW_SEMI_SYNC : DW_ASYNC;
  for (size_t i = 0; i < r->held_count; i++) {
    const struct block_header *h = &r->held[i]->h;
    if (h->kind == BLOCK_EPOCH) continue;
    if (h->need.mode > most) break;
    n = i + 1;
  }
  return take_held(r, n);
}

static int hold(struct reading *r, const struct wal_block *b) {
  if (r->held_count == r->held_cap) {
    size_t cap = r->held_cap ? 2 * r->held_cap : 64;
    struct wal_block **held = realloc(r->held, cap * sizeof(struct wal_block *));
    if (!held) return dw_fail_nomem(cap * sizeof(struct wal_block *));
    r->held = held;
    r->held_cap = cap;
  }
  r->held[r->held_count++] = wal_block_ref((struct wal_block *)b);
  return DW_OK;
}

static bool same_place(const struct wal_pos *a, const struct wal_pos *b) {
  return a->lsn == b->lsn && hash128_eq(&a->chain, &b->chain);
}

static int does_not_follow(const struct reading *r, const char *path, dw_lsn lsn) {
  return dw_fail(DW_CORRUPT,
                 "%s: LSN %llu does not follow LSN %llu, where the store ends. The log between them is missing or "
                 "belongs to another history",
                 path, (ull)lsn, (ull)r->at.lsn);
}

/* Handles the first block that a delayed follower has not fully applied. If it applied a part, its published
 * position has the chain hash of the previous block. */
static int take_part(struct reading *r, const struct wal_block *b) {
  const struct wal_pos *shown = &r->v->applied;
  r->enough = true;
  if (b->h.first_lsn > shown->lsn || !hash128_eq(&r->at.chain, &shown->chain)) return DW_OK;
  if (b->h.wall_ns > r->v->time) r->v->time = b->h.wall_ns;
  const int rc = take_held(r, r->held_count);
  return rc ? rc : take(r, b, shown->lsn);
}

static int next_block(struct reading *r, const char *path, const struct wal_block *b) {
  const struct block_header *h = &b->h;
  const struct wal_pos end = {block_last_lsn(h), h->epoch, h->chain};
  const bool follows = h->first_lsn == r->at.lsn + 1 && block_chain_ok(b->bytes, &r->at.chain);
  struct epoch_record epoch;
  if (r->v->lags && follows && end.lsn > r->v->applied.lsn) return take_part(r, b);
  if (h->wall_ns > r->v->time && (h->commit_count || !r->v->lags)) r->v->time = h->wall_ns;
  if (!r->reached && !follows) { /* the store already has this block */
    r->reached = same_place(&end, &r->at);
    return h->first_lsn > r->at.lsn + 1 ? does_not_follow(r, path, h->first_lsn) : DW_OK;
  }
  if (!follows) return does_not_follow(r, path, h->first_lsn);
  r->reached = true;
  r->at = end;
  if (epochs_of_block(b, &epoch)) {
    r->v->last_owner = epoch.node_id;
    if (r->v->epochs && epochs_reserve(r->v->epochs, 1)) return DW_NO_MEMORY;
    if (r->v->epochs) epochs_add(r->v->epochs, &epoch);
  }
  if (h->commit_lsn > r->known) r->known = h->commit_lsn;
  int rc = hold(r, b);
  return rc ? rc : take_known(r);
}

static int on_block(void *arg, const char *path, uint64_t off, const struct wal_block *b) {
  struct reading *r = arg;
  (void)off;
  r->rc = next_block(r, path, b);
  return r->rc != DW_OK || r->enough;
}

/* ---- the log ---------------------------------------------------------------------------------- */

/* Checks the end of the log in case no block followed the store's applied position. */
static int check_end(const struct reading *r, const char *dir, const struct wal_inspect_report *rep) {
  if (r->reached || same_place(&r->at, &rep->last)) return DW_OK;
  /* A power failure can lose unsynced commits that the store has. The log then resumes at the store's position. */
  if (wal_pos_before(&rep->last, &r->at) && !rep->same_boot) return DW_OK;
  return dw_fail(DW_CORRUPT,
                 "%s: the log ends at LSN %llu and does not contain the store's position, LSN %llu. The store belongs "
                 "to another history, or part of the log is missing",
                 dir, (ull)rep->last.lsn, (ull)r->at.lsn);
}

static int read_log(struct reading *r, const char *dir) {
  struct wal_inspect how = {.on_block = on_block, .arg = r, .from = r->at.lsn, .skip = true};
  struct wal_inspect_report rep;
  int rc = wal_inspect(r->v->env, dir, &how, &rep);
  if (r->rc || r->enough) return r->rc;
  if (rc == DW_CORRUPT && rep.power_cut) rc = DW_OK;
  if (rc == DW_NOT_FOUND && r->at.lsn == 0) return DW_OK; /* the log is still being created */
  if (rc == DW_UNSUPPORTED) return end_before_newer(r);
  if (rc) return rc == DW_NOT_FOUND ? dw_fail_prefix(DW_CORRUPT, "the log is missing") : rc;
  return check_end(r, dir, &rep);
}

int wal_overlay_read(struct wal_overlay *v, const char *dir) {
  struct reading r = {.v = v, .at = v->from, .known = v->from.lsn};
  v->end = v->from;
  v->newer[0] = '\0';
  v->count = 0;
  int rc = read_log(&r, dir);
  if (rc == DW_OK) rc = take_applied(&r);
  if (rc == DW_OK) rc = take_implicitly_committed(&r);
  if (rc == DW_OK) rc = run_end(&r);
  v->log_end = r.at;
  v->undecided = false;
  for (size_t i = 0; i < r.held_count; i++) {
    v->undecided |= r.held[i]->h.kind != BLOCK_EPOCH;
    wal_block_unref(r.held[i]);
  }
  free(r.held);
  run_bytes_unref(r.in);
  v2_keys_free(&r.keys);
  buf_free(&r.raw);
  buf_free(&r.sort);
  if (rc) wal_overlay_drop(v);
  return rc;
}

void wal_overlay_drop(struct wal_overlay *v) {
  while (v->count) run_unref(v->runs[--v->count]);
}
