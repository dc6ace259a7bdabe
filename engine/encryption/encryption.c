/* See encryption.h and dabbawal_encryption.h. */
#include "engine/encryption/encryption.h"

#include <stdlib.h>

#include "engine/commit/batch_v2.h"
#include "engine/commit/pipeline.h"
#include "engine/core/internal.h"
#include "engine/format/features.h"
#include "engine/role/known_nodes_run.h"
#include "engine/store/store_files.h"

#define CONFIRM_NS 30000000000ull /* how long `keys enable` waits for the other nodes */
#define CONFIRM_POLL_NS 10000000ull
#define RECORD_NAME "ring"
static const uint8_t record_key[] = {NS_KEYS, 'r', 'i', 'n', 'g'};

int key_source_of(const dw_master_key *k, struct key_source *out) {
  if (!k || (k->file != NULL) + (k->command != NULL) + (k->fn != NULL) != 1)
    return dw_fail(DW_INVALID, "set exactly one of file, command and fn in dw_master_key");
  *out = (struct key_source){.file = k->file, .command = k->command, .fn = k->fn, .arg = k->arg};
  return DW_OK;
}

uint64_t encryption_log_key(const dw_engine *e) {
  return atomic_load(&e->encryption.log_key);
}

void encryption_use_log_key(dw_engine *e, uint64_t log_key) {
  atomic_store(&e->encryption.log_key, log_key);
  if (e->wal) wal_set_encrypted(e->wal, log_key != 0);
}

uint32_t encryption_node_flags(const dw_engine *e) {
  const bool has_key = e->encryption.ring && !atomic_load(&e->encryption.locked_out);
  return (has_key ? NODE_HAS_MASTER_KEY : 0) | (encryption_log_key(e) ? NODE_LOG_ENCRYPTED : 0);
}

int encryption_open_ring(dw_engine *e) {
  struct key_ring *ring = NULL;
  const int rc = key_ring_open(e->env, e->dir, !e->read_only, e->encryption.source, &ring);
  if (key_source_set(e->encryption.source))
    e->encryption.ring = ring;
  else
    key_ring_close(ring);
  return rc;
}

/* Without a master key, one file is enough, so that the open of a plain store does not read them all. */
static int check_store_file(void *ring, const struct store_file_key *file) {
  if (file->key_id) return key_ring_check(ring, file->key_id);
  return ring || !file->bytes ? DW_OK : DW_NOT_FOUND;
}

int encryption_check_store(dw_engine *e) {
  char *dir = path_generation(e->dir, "store", e->node.generation);
  if (!dir) return DW_NO_MEMORY;
  const int rc = store_files_by_key(dir, check_store_file, e->encryption.ring);
  free(dir);
  return rc == DW_BAD_KEY ? dw_fail_prefix(rc, "%s", e->name) : DW_OK; /* the store reports other errors better */
}

void encryption_close_ring(dw_engine *e) {
  cipher_free(e->encryption.encryptor.cipher);
  key_ring_close(e->encryption.ring);
}

static int no_master_key(void) {
  return dw_fail(DW_BAD_KEY, "encryption needs the cluster's master key, but this node has none; restart it with "
                             "--key-file or --key-command (dw_open_encrypted in the C API)");
}

int encryption_check_promotion(const dw_engine *e) {
  if (!atomic_load(&e->encryption.locked_out)) return DW_OK;
  return dw_fail(DW_BAD_KEY,
                 "this node cannot become primary: it lacks the cluster's master key; restart it with that key");
}

/* A node that has no data keys saves the record as its key ring. It then needs the master key to open again, so a
 * restart does not turn it into a candidate that would write plain text. */
static void lock_out(dw_engine *e, const char *record, size_t n) {
  if (atomic_exchange(&e->encryption.locked_out, true) || key_ring_current(e->encryption.ring)) return;
  const struct dw_message why = dw_error_keep();
  if (env_write_file_atomic(e->env, e->dir, KEY_RING_FILE, record, n))
    engine_log(e, DW_LOG_WARN, "cannot record that the cluster is encrypted: %s", dw_last_error());
  dw_fail_again(DW_BAD_KEY, &why);
}

struct search {
  dw_engine *e;
  uint64_t *log_key;
  uint64_t master_id; /* of the last record found */
  bool received;      /* the records come from another node */
};

static int take_record(void *arg, const char *record, size_t n) {
  struct search *s = arg;
  struct key_ring *ring = s->e->encryption.ring;
  int rc = key_ring_peek(record, n, &s->master_id, s->log_key);
  if (rc) return rc;
  rc = ring ? key_ring_merge(ring, record, n) : no_master_key();
  if (s->received && rc == DW_BAD_KEY) lock_out(s->e, record, n);
  if (s->received && rc == DW_OK) atomic_store(&s->e->encryption.locked_out, false);
  return rc;
}

struct key_ring *encryption_ring(const dw_engine *e) {
  return e->encryption.ring;
}

int encryption_add_to_checkpoint(dw_engine *e, const char *dir) {
  return key_ring_current(e->encryption.ring) ? key_ring_write_file(e->encryption.ring, dir) : DW_OK;
}

/* Switches to the primary's master key. This node has all data keys, so it can go on even if it cannot switch. */
static void follow_master_key(dw_engine *e, uint64_t master_id) {
  struct key_ring *ring = e->encryption.ring;
  if (!master_id || master_id == key_ring_master_id(ring)) return;
  if (key_ring_rewrap(ring))
    engine_log(e, DW_LOG_WARN, "this node still uses its previous master key: %s", dw_last_error());
  else if (master_id != key_ring_master_id(ring))
    engine_log(e, DW_LOG_WARN,
               "the primary has announced master key %016llx, but this node's first key is %016llx. If `dabbawal keys "
               "list` still shows a difference, correct the key file and run `dabbawal keys rotate --master` here",
               (unsigned long long)master_id, (unsigned long long)key_ring_master_id(ring));
}

static int take_received_record(void *search, const void *record, size_t n) {
  return take_record(search, record, n);
}

int encryption_take_from_checkpoint(dw_engine *e, const char *dir) {
  uint64_t unused;
  struct search s = {.e = e, .log_key = &unused, .received = true};
  const int rc = key_ring_take_file(e->env, dir, take_received_record, &s);
  if (rc == DW_OK) follow_master_key(e, s.master_id);
  if (rc == DW_BAD_KEY) e->encryption.bad_checkpoint = dw_error_keep();
  return rc;
}

/* A node that has a log could be promoted, so it downloads one checkpoint, whose key ring lock_out saves. */
int encryption_check_download(dw_engine *e, uint32_t features) {
  if (!(features & BLOCK_FEATURE_ENCRYPTION) || e->encryption.ring || e->wal) return DW_OK;
  const int rc = no_master_key();
  atomic_store(&e->encryption.locked_out, true);
  e->encryption.bad_checkpoint = dw_error_keep();
  return rc;
}

int encryption_check_reconnect(dw_engine *e) {
  struct encryption *state = &e->encryption;
  if (!state->bad_checkpoint.text[0]) return DW_OK;
  if (!state->ring || !key_ring_source_changed(state->ring)) return dw_fail_again(DW_BAD_KEY, &state->bad_checkpoint);
  state->bad_checkpoint.text[0] = '\0';
  return DW_OK;
}

static bool may_hold_record(const struct block_header *h) {
  return (h->flags & (BLOCK_FEATURE_ENCRYPTION | BLOCK_SEALED)) == BLOCK_FEATURE_ENCRYPTION;
}

static int visit_records(const struct wal_block *b, int (*visit)(void *, const char *, size_t), void *arg) {
  if (!may_hold_record(&b->h)) return DW_OK;
  struct buf scratch = {0};
  struct wal_commit c;
  struct wal_op op;
  const uint8_t *raw = NULL;
  size_t n = 0, at = 0;
  int rc = wal_block_raw(b, &scratch, &raw, &n);
  while (rc == DW_OK && payload_next_commit(raw, n, &at, &c) == DW_OK)
    for (size_t op_at = 0; rc == DW_OK && body_next_op(c.body, c.body_bytes, &op_at, &op) == DW_OK;)
      if (op.type == OP_PUT && op.klen == sizeof record_key && memcmp(op.key, record_key, op.klen) == 0)
        rc = visit(arg, (const char *)op.val, op.vlen);
  buf_free(&scratch);
  return rc;
}

static int search_block(struct search *s, const struct wal_block *b) {
  if (!(b->h.flags & BLOCK_SEALED)) return visit_records(b, take_record, s);
  return s->e->encryption.ring ? key_ring_check(s->e->encryption.ring, b->h.key_id) : no_master_key();
}

static int merge_record(void *ring, const char *record, size_t n) {
  return key_ring_merge(ring, record, n);
}

int encryption_collect_keys(struct key_ring *ring, const struct wal_block *b) {
  return b->h.flags & BLOCK_SEALED ? key_ring_check(ring, b->h.key_id) : visit_records(b, merge_record, ring);
}

int encryption_find_in(dw_engine *e, struct wal_block *const *blocks, size_t n, uint64_t *log_key) {
  struct search s = {.e = e, .log_key = log_key, .received = true};
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < n; i++) rc = search_block(&s, blocks[i]);
  if (rc == DW_OK) follow_master_key(e, s.master_id);
  return rc;
}

int encryption_find(dw_engine *e, struct store *store, struct wal *wal, const struct wal_pos *from, dw_lsn upto,
                    uint64_t *log_key) {
  struct search s = {.e = e, .log_key = log_key};
  struct wal_cursor *cursor = NULL;
  struct wal_block *block;
  int rc = store->ops->look(store, record_key, sizeof record_key, take_record, &s);
  if (rc == DW_NOT_FOUND) rc = DW_OK;
  if (rc || !wal) return rc;
  rc = wal_cursor_open(wal, from, &cursor);
  while (rc == DW_OK && (rc = wal_cursor_next(cursor, upto, &block)) == DW_OK) {
    rc = search_block(&s, block);
    wal_block_unref(block);
  }
  wal_cursor_close(cursor);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* Membership records hold no user data, and tools read them without a key. */
int encryption_encrypt_blocks(dw_engine *e, struct wal_block **blocks, size_t n, uint64_t *log_key) {
  struct encryption *state = &e->encryption;
  struct search s = {.e = e, .log_key = log_key};
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < n; i++) {
    if (may_hold_record(&blocks[i]->h)) {
      rc = search_block(&s, blocks[i]);
    } else if (*log_key && !block_has_membership(&blocks[i]->h)) {
      rc = block_encryptor_prepare(&state->encryptor, e->env, state->ring, *log_key);
      if (rc == DW_OK) rc = wal_block_encrypt(&state->encryptor, &blocks[i]);
    }
  }
  return rc;
}

static int write_record(dw_engine *e, dw_mode mode) {
  const dw_write_options options = {.mode = mode, .durability = DW_DURABILITY_DISK};
  struct buf record = {0};
  dw_batch batch = {0};
  int rc = key_ring_export(e->encryption.ring, &record);
  if (rc == DW_OK) rc = batch_put_in(&batch, NS_KEYS, RECORD_NAME, strlen(RECORD_NAME), record.data, record.len);
  if (rc == DW_OK) rc = features_require(e, &batch, BLOCK_FEATURE_ENCRYPTION);
  if (rc == DW_OK) rc = dw_write(e, &options, &batch, NULL);
  wal_block_unref(batch.built);
  buf_free(&batch.body);
  buf_free(&record);
  return rc;
}

/* No follower is connected yet, so these commits wait for none. After a crash between them, the log has only the
 * upgrade, and the ring has its key. */
int encryption_start(dw_engine *e) {
  struct key_ring *ring = e->encryption.ring;
  if (!ring || !is_primary(e) || atomic_load(&e->encryption.log_key)) return DW_OK;
  pthread_mutex_lock(&e->mu);
  const bool is_new = e->gate.written <= (key_ring_current(ring) ? 1u : 0u);
  pthread_mutex_unlock(&e->mu);
  if (!is_new) {
    engine_log(e, DW_LOG_WARN,
               "this node has a master key, but the cluster is not encrypted yet; run `dabbawal keys enable`");
    return DW_OK;
  }
  int rc = key_ring_current(ring) ? DW_OK : key_ring_generate(ring);
  if (rc == DW_OK) rc = features_upgrade_empty_log(e);
  return rc ? rc : write_record(e, DW_ASYNC);
}

/* A follower without a master key would stop at the key record, and writes that need it would stop too. */
static int check_nodes_have_keys(dw_engine *e) {
  struct upgrade_decision d;
  known_check_feature(e, NODE_HAS_MASTER_KEY, &d);
  if (!d.blockers) return DW_OK;
  return dw_fail(DW_BAD_KEY,
                 "nothing was changed: %snode %llu (%s) has no master key. Restart it with --key-file or "
                 "--key-command, or remove it from the cluster",
                 d.node[0].behind ? "a follower of " : "", (unsigned long long)d.node[0].node_id,
                 d.node[0].address[0] ? d.node[0].address : "address unknown");
}

/* A follower that misses the key record does not know that the cluster is encrypted, and could be promoted. */
static int check_followers_connected(dw_engine *e) {
  dw_status *status = malloc(sizeof *status);
  if (!status) return dw_fail_nomem(sizeof *status);
  int rc = dw_status_get(e, status);
  for (uint32_t i = 0; rc == DW_OK && i < status->follower_count; i++) {
    const dw_follower_status *f = &status->followers[i];
    if (f->state == DW_PEER_DISCONNECTED || f->state == DW_PEER_REFUSED)
      rc = dw_fail(DW_NOT_ENOUGH_FOLLOWERS,
                   "nothing was changed: node %llu (%s) is not following, so it would not learn that the cluster is "
                   "encrypted. Start it, or remove it with `dabbawal member remove` or `dabbawal forget`",
                   (unsigned long long)f->node_id, f->address);
  }
  free(status);
  return rc;
}

/* Returns false if the engine is stopping. */
static bool pause_between_polls(dw_engine *e) {
  const uint64_t until_ns = engine_now_ns(e) + CONFIRM_POLL_NS;
  pthread_mutex_lock(&e->mu);
  while (!e->stopping && !e->closing && pipeline_wait_moved(e, until_ns)) continue;
  const bool runs = !e->stopping && !e->closing;
  pthread_mutex_unlock(&e->mu);
  return runs;
}

static int unconfirmed(int rc, const struct upgrade_node *node, const char *problem) {
  dw_fail(rc, "the cluster is encrypted now, but %snode %llu (%s) %s, and then run this command again",
          node->behind ? "a follower of " : "", (unsigned long long)node->node_id,
          node->address[0] ? node->address : "address unknown", problem);
  return dw_fail_in_doubt(rc, 0);
}

/* A node that has the key record cannot start without the master key. */
static int await_all_nodes(dw_engine *e) {
  const uint64_t until_ns = engine_now_ns(e) + CONFIRM_NS;
  struct upgrade_decision d;
  do {
    known_check_feature(e, NODE_HAS_MASTER_KEY, &d);
    if (d.blockers) return unconfirmed(DW_BAD_KEY, &d.node[0], "lacks its master key. Give it that key");
    known_check_feature(e, NODE_LOG_ENCRYPTED, &d);
  } while (d.blockers && engine_now_ns(e) < until_ns && pause_between_polls(e));
  return d.blockers ? unconfirmed(DW_TIMEOUT, &d.node[0], "has not confirmed it. Do not promote it; let it catch up")
                    : DW_OK;
}

static int change_keys(dw_engine *e, dw_key_change change) {
  struct key_ring *ring = e->encryption.ring;
  const bool encrypted = atomic_load(&e->encryption.log_key) != 0;
  if (change == DW_KEYS_ENABLE && encrypted) return DW_OK;
  if (change != DW_KEYS_ENABLE && !encrypted)
    return dw_fail(DW_INVALID, "there is no key to rotate: the cluster is not encrypted; run `dabbawal keys enable`");
  if (!is_primary(e))
    return change == DW_KEYS_ROTATE_MASTER
               ? key_ring_rewrap(ring)
               : dw_fail(DW_READ_ONLY, "this node is a follower; change the keys on the primary");
  int rc = features_check(e, BLOCK_FEATURE_ENCRYPTION);
  if (rc == DW_OK && !encrypted) rc = check_nodes_have_keys(e);
  if (rc == DW_OK && !encrypted) rc = check_followers_connected(e);
  if (rc == DW_OK) rc = engine_upgrade_before_write(e);
  if (rc == DW_OK) rc = change == DW_KEYS_ROTATE_MASTER ? key_ring_rewrap(ring) : key_ring_generate(ring);
  if (rc) return rc;
  rc = write_record(e, DW_MODE_DEFAULT);
  if (rc && change == DW_KEYS_ROTATE_MASTER) {
    dw_fail_prefix(rc, "this node already needs the new master key, so keep both keys and run the command again");
    return dw_fail_in_doubt(rc, dw_error()->lsn);
  }
  if (rc == DW_OK)
    engine_log(e, DW_LOG_INFO, "new data is encrypted with data key %016llx, which master key %016llx wraps",
               (unsigned long long)key_ring_current(ring), (unsigned long long)key_ring_master_id(ring));
  return rc;
}

int dw_keys_change(dw_engine *e, dw_key_change change) {
  CANCEL_GUARD;
  if (!e) return dw_fail_null("dw_keys_change", "the engine");
  if ((unsigned)change > DW_KEYS_ROTATE_MASTER) return dw_fail(DW_INVALID, "dw_keys_change: the change is unknown");
  if (!e->encryption.ring) return no_master_key();
  int rc = engine_ours(e);
  if (rc) return rc;
  const unsigned call = engine_call_begin(e);
  pthread_mutex_lock(&e->encryption.change_mu);
  rc = change_keys(e, change);
  pthread_mutex_unlock(&e->encryption.change_mu);
  if (rc == DW_OK && change == DW_KEYS_ENABLE && is_primary(e)) rc = await_all_nodes(e);
  engine_call_end(e, call);
  return rc;
}

int dw_keys_list(dw_engine *e, uint64_t *master_id, dw_data_key *keys, size_t capacity, size_t *count) {
  CANCEL_GUARD;
  if (!e || !master_id || !count || (capacity && !keys)) return dw_fail_null("dw_keys_list", "an argument");
  const uint64_t current = atomic_load(&e->encryption.log_key);
  dw_data_key k = {0};
  *master_id = key_ring_master_id(e->encryption.ring);
  for (*count = 0; key_ring_at(e->encryption.ring, *count, &k.id, &k.created_ns); ++*count) {
    k.current = k.id == current;
    if (*count < capacity) keys[*count] = k;
  }
  return DW_OK;
}
