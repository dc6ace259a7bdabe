/* See restore_dir.h. DIR/restore-unfinished/work is a follower's data directory. An engine is opened there for each
 * round. At the end it is opened once as the new cluster's primary, which begins that cluster's first epoch. */
#include "engine/restore/restore_dir.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/clock/time_freeze.h"
#include "engine/core/engine.h"
#include "engine/core/store_ref.h"
#include "engine/encryption/encryption.h"
#include "engine/erasure/erasure.h"
#include "engine/format/format_key.h"
#include "engine/lifecycle/identity.h"
#include "engine/prepared/prepared.h"
#include "engine/role/history.h"
#include "engine/store/store_files.h"
#include "wal/base/status.h"

#define PATH_BYTES 3100
#define STORE "store-000001"
/* In RESTORE_DIR_UNFINISHED. Holds the position of the store, and exists only between rounds, while the store is
 * closed. */
#define RESUME_FILE "RESUME"
#define GROUP_BLOCKS 512u /* per write to the log */
#define GROUP_BYTES (1u << 20)

typedef unsigned long long ull;

#define UNVERIFIED "UNVERIFIED" /* see engine/role/history.h */

/* The entries that are moved from the work directory to DIR, in this order. The last one makes DIR a data directory. */
static const char *const results[] = {STORE, "wal-000001", "KNOWN", KEY_RING_FILE, UNVERIFIED, "NODE"};
#define RESULTS (sizeof results / sizeof *results)

struct restore_dir {
  struct env *env;
  struct env_file *lock;
  char dir[PATH_BYTES], folder[PATH_BYTES + 32], work[PATH_BYTES + 64], store[PATH_BYTES + 96], log[PATH_BYTES + 96];
  struct node_file node;
  struct key_ring *keys; /* NULL: the directory is not encrypted */
  const struct key_source *key_source;
  struct wal *wal;       /* this round's log; NULL if nothing was appended yet */
  struct wal_pos stored; /* the store's applied position */
  dw_lsn last_lsn;       /* the last LSN that was appended */
  uint64_t round_bytes, round_max;
  struct wal_block *group[GROUP_BLOCKS];
  size_t group_n, group_bytes;
  bool finished, resumable;
  bool has_erased; /* the store has records of erasures, which the archive may not have stored yet */
  bool was_shard;
};

struct path {
  char text[PATH_BYTES + 128];
};
static struct path path_in(const char *dir, const char *name) {
  struct path p;
  snprintf(p.text, sizeof p.text, "%.3170s/%.32s", dir, name);
  return p;
}

/* ---- the directory ---------------------------------------------------------------------------- */

struct contents {
  bool unfinished, node, results;
  char foreign[100];
};

static int note_entry(void *arg, const char *name, bool is_dir) {
  struct contents *c = arg;
  bool result = false;
  for (size_t i = 0; i < RESULTS; i++) result |= strcmp(name, results[i]) == 0;
  c->node |= strcmp(name, "NODE") == 0;
  if (is_dir && strcmp(name, RESTORE_DIR_UNFINISHED) == 0)
    c->unfinished = true;
  else if (result)
    c->results = true;
  else if (strcmp(name, "LOCK") != 0 && strcmp(name, "lost+found") != 0)
    snprintf(c->foreign, sizeof c->foreign, "%s", name);
  return 0;
}

int restore_dir_check(struct env *env, const char *dir) {
  struct contents c = {0};
  bool there = false;
  if (!*dir || strlen(dir) > 2900) return dw_fail(DW_INVALID, "data directory path is empty or too long");
  int rc = env->ops->exists(env, dir, &there);
  if (rc == DW_OK && there) rc = env->ops->list(env, dir, note_entry, &c);
  if (rc) return rc;
  if (c.node || (c.results && !c.unfinished))
    return dw_fail(DW_INVALID, "%s already holds a node's data. Nothing was changed; use a new or empty directory",
                   dir);
  if (c.foreign[0])
    return dw_fail(DW_INVALID, "%s is not empty: it contains '%s'. Nothing was changed; use a new or empty directory",
                   dir, c.foreign);
  return DW_OK;
}

struct pruning {
  struct env *env;
  const char *dir;
  bool (*keep)(const void *arg, const char *name);
  const void *arg;
  bool keeps_directories; /* `keep` applies to directories if true, to files if false */
  int rc;
};

static int prune_entry(void *arg, const char *name, bool is_dir) {
  struct pruning *p = arg;
  if (is_dir == p->keeps_directories && p->keep(p->arg, name)) return 0;
  char *path = path_join(p->dir, name);
  p->rc = !path ? DW_NO_MEMORY : is_dir ? env_remove_tree(p->env, path) : p->env->ops->unlink(p->env, path);
  free(path);
  return p->rc;
}

static int prune(struct pruning p) {
  const int rc = p.env->ops->list(p.env, p.dir, prune_entry, &p);
  return p.rc ? p.rc : rc;
}

static bool is_named(const void *wanted, const char *name) {
  return strcmp(wanted, name) == 0;
}

static int remove_resume_file(struct restore_dir *r) {
  const int rc = r->env->ops->unlink(r->env, path_in(r->folder, RESUME_FILE).text);
  return rc == DW_NOT_FOUND ? DW_OK : rc ? rc : r->env->ops->sync_dir(r->env, r->folder);
}

static int write_resume_file(struct restore_dir *r) {
  uint8_t bytes[WAL_POS_BYTES];
  wal_pos_put(bytes, &r->stored);
  return env_write_file_atomic(r->env, r->folder, RESUME_FILE, bytes, sizeof bytes);
}

/* Damage does no harm: restore_dir_start compares the position with that of the store. */
static void read_resume_file(struct restore_dir *r) {
  uint8_t *bytes = NULL;
  size_t n = 0;
  r->resumable = env_read_file(r->env, path_in(r->folder, RESUME_FILE).text, WAL_POS_BYTES, &bytes, &n) == DW_OK &&
                 n == WAL_POS_BYTES;
  if (r->resumable) r->stored = wal_pos_get(bytes);
  free(bytes);
}

static int remove_results(struct restore_dir *r, bool keep_store) {
  int rc = keep_store ? prune((struct pruning){r->env, r->work, is_named, STORE, true, DW_OK}) : remove_resume_file(r);
  if (rc == DW_OK && !keep_store) rc = env_remove_tree(r->env, r->work);
  if (rc == DW_OK) rc = env_remove_tree(r->env, path_in(r->dir, STORE).text);
  if (rc == DW_OK) rc = env_remove_tree(r->env, path_in(r->dir, "wal-000001").text);
  if (rc == DW_OK) rc = r->env->ops->unlink(r->env, path_in(r->dir, "KNOWN").text);
  if (rc == DW_OK || rc == DW_NOT_FOUND) rc = r->env->ops->unlink(r->env, path_in(r->dir, KEY_RING_FILE).text);
  if (rc == DW_OK || rc == DW_NOT_FOUND) rc = r->env->ops->unlink(r->env, path_in(r->dir, UNVERIFIED).text);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static int take_directory(struct restore_dir *r) {
  const struct env_ops *ops = r->env->ops;
  bool there = false, changed;
  struct env_file *lock = NULL;
  int rc = ops->exists(r->env, r->dir, &there);
  if (rc == DW_OK) rc = ops->mkdir(r->env, r->dir);
  if (rc == DW_OK) rc = ops->lock(r->env, path_in(r->dir, "LOCK").text, &lock);
  if (rc) return rc;
  if ((rc = restore_dir_check(r->env, r->dir))) { /* the previous lock holder may have created a node here */
    ops->unlock(lock);
    return rc;
  }
  r->lock = lock;
  if (ops->keep_others_out)
    (void)ops->keep_others_out(r->env, r->dir, !there, &changed); /* on failure the node warns at open */
  rc = ops->mkdir(r->env, r->folder);
  if (rc == DW_OK) rc = ops->sync_dir(r->env, r->dir);
  if (rc == DW_OK && !there) rc = env_sync_parent(r->env, r->dir);
  if (rc == DW_OK) rc = ops->mkdir(r->env, r->work);
  if (rc == DW_OK) rc = remove_results(r, true);
  if (rc == DW_OK) read_resume_file(r);
  return rc ? rc : ops->mkdir(r->env, r->store);
}

int restore_dir_begin(struct env *env, const char *dir, uint64_t round_bytes, struct restore_dir **out) {
  int rc = restore_dir_check(env, dir);
  if (rc) return rc;
  struct restore_dir *r = calloc(1, sizeof *r);
  if (!r) return dw_fail_nomem(sizeof *r);
  r->env = env;
  r->round_max = round_bytes;
  snprintf(r->dir, sizeof r->dir, "%s", dir);
  snprintf(r->folder, sizeof r->folder, "%s/" RESTORE_DIR_UNFINISHED, dir);
  snprintf(r->work, sizeof r->work, "%s/" RESTORE_DIR_UNFINISHED "/work", dir);
  snprintf(r->store, sizeof r->store, "%s/" RESTORE_DIR_UNFINISHED "/work/" STORE, dir);
  snprintf(r->log, sizeof r->log, "%s/" RESTORE_DIR_UNFINISHED "/work/wal-000001", dir);
  if ((rc = take_directory(r)))
    restore_dir_close(r, false);
  else
    *out = r;
  return rc;
}

void restore_dir_use_keys(struct restore_dir *r, struct key_ring *keys, const struct key_source *source) {
  r->keys = key_ring_current(keys) ? keys : NULL;
  r->key_source = r->keys ? source : NULL;
}

static void drop_group(struct restore_dir *r) {
  while (r->group_n) wal_block_unref(r->group[--r->group_n]);
  r->group_bytes = 0;
}

void restore_dir_close(struct restore_dir *r, bool keep_store) {
  if (!r) return;
  const struct dw_message why = dw_error_keep();
  drop_group(r);
  if (r->wal) (void)wal_close(r->wal);
  if (r->lock && !r->finished) (void)remove_results(r, keep_store);
  if (r->lock) r->env->ops->unlock(r->lock);
  free(r);
  (void)dw_fail_again(DW_IO, &why);
}

const char *restore_dir_store(const struct restore_dir *r) {
  return r->store;
}

bool restore_dir_resumable(const struct restore_dir *r, struct wal_pos *pos) {
  *pos = r->stored;
  return r->resumable;
}

int restore_dir_keep_files(struct restore_dir *r, bool (*keep)(const void *arg, const char *name), const void *arg) {
  const int rc = remove_resume_file(r);
  r->resumable = false;
  return rc ? rc : prune((struct pruning){r->env, r->store, keep, arg, false, DW_OK});
}

/* ---- the store, by itself --------------------------------------------------------------------- */

static int open_store(struct restore_dir *r, bool must_exist, struct store **out) {
  const struct store_options so = {
      .env = r->env, .keys = r->keys, .block_cache_bytes = 1u << 20, .must_exist = must_exist};
  int rc = store_rocksdb()->open(r->store, &so, out);
  if (rc) return rc;
  rc = format_key_find(*out, block_features_known());
  if (rc == DW_OK) rc = (*out)->ops->marker(*out, true, &r->stored);
  r->has_erased = (*out)->features & BLOCK_FEATURE_ERASURE;
  r->was_shard = (*out)->features & BLOCK_FEATURE_SHARDING;
  if (rc) (*out)->ops->close(*out);
  store_marker_at_genesis(&r->stored, &r->node.cluster_id);
  return rc;
}

int restore_dir_start(struct restore_dir *r, const struct hash128 *cluster, uint64_t node_id,
                      const struct wal_pos *pos) {
  struct store *s;
  r->node = (struct node_file){.cluster_id = *cluster,
                               .node_id = node_id,
                               .generation = 1,
                               .created_wall_ns = r->env->ops->wall_ns(r->env),
                               .follows = true};
  int rc = r->env->ops->random(r->env, r->node.incarnation.b, sizeof r->node.incarnation.b);
  while (rc == DW_OK && !r->node.node_id) rc = r->env->ops->random(r->env, &r->node.node_id, sizeof r->node.node_id);
  if (rc == DW_OK) rc = r->env->ops->sync_dir(r->env, r->store);
  if (rc == DW_OK && r->keys) rc = key_ring_write_file(r->keys, r->work);
  if (rc == DW_OK) rc = open_store(r, pos->lsn != 0, &s);
  if (rc) return rc;
  s->ops->close(s);
  r->last_lsn = pos->lsn;
  if (r->stored.lsn != pos->lsn || !hash128_eq(&r->stored.chain, &pos->chain))
    return dw_fail(DW_CORRUPT,
                   "the base backup's data is at LSN %llu, epoch %llu, but its manifest says LSN %llu, epoch %llu "
                   "(if these are equal, the log hashes differ)",
                   (ull)r->stored.lsn, (ull)r->stored.epoch, (ull)pos->lsn, (ull)pos->epoch);
  return node_file_save(r->env, r->work, &r->node);
}

/* ---- rounds ----------------------------------------------------------------------------------- */

/* Opens a log that begins at the store's applied position. */
static int open_log(struct restore_dir *r, uint64_t segment_bytes) {
  const struct wal_options wo = {.env = r->env,
                                 .cluster_id = r->node.cluster_id,
                                 .node_id = r->node.node_id,
                                 .segment_bytes = segment_bytes,
                                 .most_bytes = 64u << 20,
                                 .tail_cache_bytes = GROUP_BYTES,
                                 .base = r->stored,
                                 .must_reach = r->stored};
  struct wal_recovery rec;
  r->round_bytes = 0;
  return wal_open(r->log, &wo, &rec, &r->wal);
}

static int close_log(struct restore_dir *r) {
  struct wal *wal = r->wal;
  r->wal = NULL;
  return wal_close(wal);
}

static int write_group(struct restore_dir *r) {
  int rc = r->wal || !r->group_n ? DW_OK : open_log(r, 4u << 20);
  if (rc == DW_OK && r->group_n) rc = wal_append_sealed(r->wal, r->group, r->group_n);
  r->round_bytes += r->group_bytes;
  drop_group(r);
  return rc;
}

static void discard_log_line(void *arg, dw_log_level level, const char *line) {
  (void)arg, (void)level, (void)line;
}

static int open_engine(struct restore_dir *r, dw_role role, dw_engine **out) {
  /* A primary without threads deletes nothing that has expired. */
  const struct engine_config config = {
      .env = r->env, .threads = role == DW_FOLLOWER, .key_source = r->key_source, .gap = DW_GAP_RESTORE};
  dw_options opt;
  dw_options_init_sized(&opt, sizeof opt);
  opt.role = role;
  opt.scrub_bytes_per_s = 0;
  opt.log = discard_log_line;
  return engine_open(r->work, &opt, &config, out);
}

static int close_engine(dw_engine *e, int rc) {
  const struct dw_message why = dw_error_keep();
  const int closed = engine_close(e);
  return rc ? dw_fail_again(rc, &why) : closed;
}

/* Applies the last few blocks. The open has replayed only those that a later block marks as committed. */
static int apply_rest(struct restore_dir *r, dw_engine *e) {
  const dw_read_options all = {.consistency = DW_SESSION, .min_lsn = r->last_lsn, .wait_ms = 100};
  dw_snapshot *at = NULL;
  int rc;
  engine_replica_commit(e, r->last_lsn);
  do {
    rc = dw_snapshot_create(e, &all, &at);
  } while (rc == DW_STALE && (rc = engine_sound(e)) == DW_OK);
  dw_snapshot_destroy(at);
  if (rc) return rc;
  struct store_ref *ref = store_ref_get(e);
  rc = ref->store->ops->flush(ref->store, true);
  if (rc == DW_OK) rc = ref->store->ops->marker(ref->store, true, &r->stored);
  store_ref_put(ref);
  if (rc == DW_OK && r->stored.lsn != r->last_lsn)
    rc = dw_fail(DW_IO, "the restored store %s is at LSN %llu, although the log was applied to it up to LSN %llu",
                 r->store, (ull)r->stored.lsn, (ull)r->last_lsn);
  return rc;
}

/* Afterwards the store has all commits, and there is no log. */
static int end_round(struct restore_dir *r) {
  dw_engine *e = NULL;
  int rc = write_group(r);
  if (rc || !r->wal) return rc;
  rc = close_log(r);
  if (rc == DW_OK) rc = remove_resume_file(r);
  if (rc == DW_OK) rc = open_engine(r, DW_FOLLOWER, &e);
  if (rc == DW_OK) rc = close_engine(e, apply_rest(r, e));
  return rc ? rc : env_remove_tree(r->env, r->log);
}

int restore_dir_append(struct restore_dir *r, struct wal_block *b) {
  r->group[r->group_n++] = wal_block_ref(b);
  r->group_bytes += block_total_bytes(&b->h);
  r->last_lsn = block_last_lsn(&b->h);
  /* A round never ends with an epoch record, because the record is applied with the commit that follows it. */
  if (b->h.kind == BLOCK_COMMITS && r->round_bytes + r->group_bytes >= r->round_max) {
    const int rc = end_round(r);
    return rc ? rc : write_resume_file(r);
  }
  return r->group_n == GROUP_BLOCKS || r->group_bytes >= GROUP_BYTES ? write_group(r) : DW_OK;
}

static int encrypt_part(struct restore_dir *r, uint64_t key_id, struct wal_block **part) {
  struct block_encryptor encryptor = {0};
  int rc = block_encryptor_prepare(&encryptor, r->env, r->keys, key_id);
  if (rc == DW_OK) rc = wal_block_encrypt(&encryptor, part);
  cipher_free(encryptor.cipher);
  return rc;
}

int restore_dir_append_part(struct restore_dir *r, const struct wal_block *whole, uint32_t commits) {
  struct buf scratch = {0};
  struct wal_block *part = NULL;
  struct block_header like = whole->h;
  struct wal_commit commit;
  const uint8_t *raw = NULL;
  size_t n = 0, end = 0;
  like.commit_count = commits;
  int rc = write_group(r);
  if (rc == DW_OK && !r->wal) rc = open_log(r, WAL_MIN_SEGMENT_BYTES);
  if (rc == DW_OK) rc = wal_block_raw(whole, &scratch, &raw, &n);
  for (uint32_t i = 0; rc == DW_OK && i < commits; i++) rc = payload_next_commit(raw, n, &end, &commit);
  if (rc == DW_NOT_FOUND)
    rc = dw_fail(DW_CORRUPT,
                 "cannot restore: the archived log block of LSN %llu is corrupt: it has fewer commits than expected",
                 (ull)like.first_lsn);
  if (rc == DW_OK) rc = wal_block_create(&like, raw, end, 0, &part);
  if (rc == DW_OK && whole->h.flags & BLOCK_SEALED) rc = encrypt_part(r, whole->h.key_id, &part);
  if (rc == DW_OK) rc = wal_append(r->wal, &part, 1, like.epoch, r->last_lsn);
  r->last_lsn += commits;
  wal_block_unref(part);
  buf_free(&scratch);
  return rc;
}

/* ---- the end ---------------------------------------------------------------------------------- */

static int note_plain(void *plain, const struct store_file_key *file) {
  *(bool *)plain |= file->bytes && !file->key_id;
  return DW_OK;
}

static int encrypt_store(struct restore_dir *r, struct store *s) {
  bool plain = false;
  const int rc = store_files_by_key(r->store, note_plain, &plain);
  return rc || !plain ? rc : s->ops->rewrite(s, NULL);
}

static int set_time(struct restore_dir *r, struct restore_dir_end *end) {
  struct store *s;
  int rc = open_store(r, true, &s);
  if (rc) return rc;
  end->stands = end->stands && !end->rejoin && r->stored.lsn;
  if (r->stored.lsn) rc = time_freeze_set(s, &r->stored, end->time_ns, &end->stands);
  if (rc == DW_OK) rc = s->ops->flush(s, true);
  if (rc == DW_OK && r->keys) rc = encrypt_store(r, s);
  s->ops->close(s);
  return rc;
}

/* Writes an empty KNOWN file. Without it the directory would look like that of an older release, and the node would
 * wait for unknown followers. */
static int write_empty_known_file(struct restore_dir *r) {
  struct known_nodes *nobody = calloc(1, sizeof *nobody);
  const int rc = nobody ? known_nodes_save(r->env, r->work, nobody) : dw_fail_nomem(sizeof *nobody);
  free(nobody);
  return rc;
}

static int rewrite_store(struct restore_dir *r) {
  struct store *s;
  int rc = open_store(r, true, &s);
  if (rc) return rc;
  rc = s->ops->rewrite(s, NULL);
  s->ops->close(s);
  return rc;
}

static int add_erasures(struct restore_dir *r, struct restore_dir_end *end) {
  dw_engine *e = NULL;
  if (!r->was_shard) return end->add_erasures(end->arg, NULL, end);
  int rc = open_log(r, 256u << 10);
  if (rc == DW_OK) rc = close_log(r);
  if (rc == DW_OK) rc = open_engine(r, DW_FOLLOWER, &e);
  if (rc == DW_OK) rc = close_engine(e, end->add_erasures(end->arg, e, end));
  return rc ? rc : env_remove_tree(r->env, r->log);
}

/* Leaves no log, because the deletes name the keys. The next open replaces the store's MANIFEST. A follower cannot
 * write; it gets later erasures from its cluster's log. */
static int apply_erasures(struct restore_dir *r, struct restore_dir_end *end) {
  dw_engine *e = NULL;
  if (end->rejoin) return rewrite_store(r);
  int rc = open_log(r, 256u << 10);
  if (rc == DW_OK) rc = close_log(r);
  if (rc == DW_OK) rc = open_engine(r, DW_PRIMARY, &e);
  if (rc) return rc;
  rc = close_engine(e, erasures_reapply(e, end->erasures, end->concurrent, &end->erased));
  if (rc == DW_OK) rc = rewrite_store(r);
  return rc ? rc : env_remove_tree(r->env, r->log);
}

static int note_prepared(void *ids, const dw_prepared *p) {
  return p->state == DW_TXN_PREPARED ? buf_append(ids, &p->id, sizeof p->id) : DW_OK;
}

static void keep_unapplied(dw_engine *e, struct buf *names) {
  struct erasure_name *all = (struct erasure_name *)(void *)names->data;
  char id[DW_ERASURE_ID_BYTES];
  dw_erasure found;
  size_t kept = 0;
  for (size_t i = 0; i < names->len / sizeof *all; i++) {
    hash128_hex(&all[i].id, id);
    if (dw_erasure_get(e, id, &found) != DW_OK) all[kept++] = all[i];
  }
  names->len = kept * sizeof *all;
}

static bool has_erasures(const struct restore_dir *r, const struct restore_dir_end *end) {
  return end->erasures && !end->no_commits &&
         (r->has_erased || erasure_set_count(end->erasures) ||
          (end->concurrent && erasure_set_count(&end->concurrent->set)));
}

static int make_node(struct restore_dir *r, struct restore_dir_end *end) {
  dw_engine *e = NULL;
  const bool closed = cluster_id_is_protected(&r->node.cluster_id);
  int rc = end->rejoin ? DW_OK : r->env->ops->random(r->env, r->node.cluster_id.b, sizeof r->node.cluster_id.b);
  if (closed) cluster_id_protect(&r->node.cluster_id);
  if (rc == DW_OK) rc = set_time(r, end);
  if (rc == DW_OK) rc = node_file_save(r->env, r->work, &r->node);
  if (rc == DW_OK) rc = write_empty_known_file(r);
  end->pos = r->stored;
  if (rc == DW_OK && end->add_erasures) rc = add_erasures(r, end);
  if (rc == DW_OK && has_erasures(r, end) && r->stored.lsn) rc = apply_erasures(r, end);
  if (rc == DW_OK) rc = open_log(r, 256u << 10);
  if (rc == DW_OK) rc = close_log(r);
  if (rc == DW_OK) rc = open_engine(r, end->rejoin ? DW_FOLLOWER : DW_PRIMARY, &e);
  if (rc) return rc;
  keep_unapplied(e, &end->unapplied);
  if (!end->rejoin) rc = prepared_each(e, NULL, note_prepared, &end->prepared);
  if (rc == DW_OK && r->keys && !end->rejoin && !end->no_commits) rc = dw_keys_change(e, DW_KEYS_ENABLE);
  return close_engine(e, rc);
}

static int publish(struct restore_dir *r, bool rejoin) {
  int rc = rejoin ? history_file_write(r->env, r->work) : DW_OK;
  for (size_t i = 0; rc == DW_OK && i < RESULTS; i++) {
    if (!r->keys && strcmp(results[i], KEY_RING_FILE) == 0) continue;
    if (!rejoin && strcmp(results[i], UNVERIFIED) == 0) continue;
    rc = r->env->ops->rename(r->env, path_in(r->work, results[i]).text, path_in(r->dir, results[i]).text);
    r->finished = rc == DW_OK && i + 1 == RESULTS;
    if (rc == DW_OK) rc = r->env->ops->sync_dir(r->env, r->dir);
  }
  return rc ? rc : env_remove_tree(r->env, r->folder);
}

int restore_dir_finish(struct restore_dir *r, struct restore_dir_end *end) {
  int rc = end_round(r);
  if (rc == DW_OK) rc = remove_resume_file(r);
  if (rc == DW_OK) rc = make_node(r, end);
  end->cluster = r->node.cluster_id;
  end->node_id = r->node.node_id;
  return rc ? rc : publish(r, end->rejoin);
}
