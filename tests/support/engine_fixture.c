#include "engine/internal.h" /* its parameters are called as what follows declares */
#include "tests/support/engine_fixture.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/support/await.h"
#include "tests/support/check_main.h"

char root[200], dir[256];
dw_options options;
struct engine_config config;
struct fault_env *faults;
dw_engine *e;

static void quiet(void *arg, dw_log_level level, const char *line) {
  (void)arg, (void)level, (void)line;
}

void engine_fixture_start(void) {
  snprintf(root, sizeof root, "%s/dw-engine-XXXXXX", getenv("TMPDIR") ? getenv("TMPDIR") : "/tmp");
  ck_assert_ptr_nonnull(mkdtemp(root));
  snprintf(dir, sizeof dir, "%s/node", root);
  ck_assert_int_eq(env_posix()->ops->mkdir(env_posix(), dir), DW_OK);
  dw_options_init(&options);
  options.segment_bytes = 1u << 20;
  options.memtable_bytes = 1u << 20;
  options.ack_timeout_ms = 5000;
  options.log = quiet;
  faults = fault_env_create(env_posix());
  config = (struct engine_config){.threads = true};
  e = NULL;
}

void engine_fixture_end(void) {
  fault_env_hold(faults, NULL); /* a test that has failed may have left somebody waiting */
  if (e) engine_close(e);
  env_remove_tree(env_posix(), root);
  fault_env_destroy(faults);
}

/* A new directory's first file of whom it knows is written in the background: a test that holds writes, or has them
 * fail, means others. */
static bool opened_wholly(void) {
  pthread_mutex_lock(&e->mu);
  pthread_mutex_lock(&e->known.mu);
  const bool wholly = !e->upkeep.maint_busy && (!e->known.changed || e->known.saved_ns); /* it may have failed */
  pthread_mutex_unlock(&e->known.mu);
  pthread_mutex_unlock(&e->mu);
  return wholly;
}

void open_engine(void) {
  int rc = engine_open(dir, &options, &config, &e);
  ck_assert_msg(rc == DW_OK, "open: %s: %s", dw_rc_name(rc), dw_last_error());
  if (config.threads) AWAIT("what is left to do at opening", opened_wholly());
}

void close_engine(void) {
  ck_assert_int_eq(engine_close(e), DW_OK);
  e = NULL;
}

struct engine_positions at(dw_engine *of) {
  struct engine_positions pos;
  engine_positions(of, &pos);
  return pos;
}

/* ---- writing and reading ------------------------------------------------------------------------------------ */

dw_lsn put(const char *key, const char *val) {
  dw_lsn lsn = 0;
  int rc = dw_put(e, NULL, key, strlen(key), val, strlen(val), &lsn);
  ck_assert_msg(rc == DW_OK, "put: %s: %s", dw_rc_name(rc), dw_last_error());
  return lsn;
}

int put_async(const dw_write_options *wo, const char *key, dw_commit_fn fn, void *arg) {
  dw_batch *b = dw_batch_create();
  dw_batch_put(b, key, strlen(key), "v", 1);
  int rc = dw_write_async(e, wo, b, fn, arg);
  dw_batch_destroy(b);
  return rc;
}

void expect(const char *key, const char *val) {
  dw_value v;
  int rc = dw_get(e, NULL, key, strlen(key), &v);
  if (!val) {
    ck_assert_int_eq(rc, DW_NOT_FOUND);
    return;
  }
  ck_assert_msg(rc == DW_OK, "get %s: %s: %s", key, dw_rc_name(rc), dw_last_error());
  ck_assert_uint_eq(v.size, strlen(val));
  ck_assert(memcmp(v.data, val, v.size) == 0);
  dw_value_release(&v);
}

void acks(dw_engine *of, dw_lsn durable, dw_lsn applied) {
  struct ack_marks m = {.connected = 1, .known = 1};
  m.mark[LEVEL_RECEIVED][0] = m.mark[LEVEL_DURABLE][0] = durable;
  m.mark[LEVEL_APPLIED][0] = applied;
  engine_acks(of, &m);
}

/* ---- a follower's log --------------------------------------------------------------------------------------- */

struct wal_block *shipped_block(struct wal_pos *pos, uint64_t epoch, const char *payload, size_t n) {
  struct epoch_record r = {.epoch = epoch, .node_id = 1, .reason = EPOCH_OPENED, .start = *pos};
  struct block_header like = {.kind = payload ? BLOCK_COMMITS : BLOCK_EPOCH,
                              .need = {.mode = 1, .ack = 2, .durability = 1},
                              .commit_count = payload ? 1 : 0,
                              .epoch = epoch,
                              .first_lsn = pos->lsn + 1};
  uint8_t record[WAL_EPOCH_RECORD_BYTES];
  struct wal_block *b;
  epoch_record_encode(&r, record);
  ck_assert_int_eq(wal_block_create(&like, payload ? payload : (char *)record, payload ? n : sizeof record, 0, &b),
                   DW_OK);
  block_header_seal(&b->h, &pos->chain, b->bytes);
  *pos = (struct wal_pos){block_last_lsn(&b->h), epoch, b->h.chain};
  return b;
}

void replica_append(struct wal_pos *pos, uint64_t epoch, const char *payload, size_t n) {
  struct wal_block *b = shipped_block(pos, epoch, payload, n);
  ck_assert_int_eq(engine_replica_append(e, &b, 1), DW_OK);
  wal_block_unref(b);
}

int write_until_trimmed(dw_lsn oldest) {
  char val[4096];
  for (size_t i = 0; i < sizeof val; i++) val[i] = (char)rand();
  const dw_write_options wo = {.durability = DW_DURABILITY_OS};
  options.segment_bytes = 65536;
  options.memtable_bytes = 65536;
  open_engine();
  dw_status s;
  int i = 0;
  do {
    ck_assert_int_eq(dw_put(e, &wo, &i, sizeof i, val, sizeof val, NULL), DW_OK);
    dw_status_get(e, &s);
  } while (++i < 200000 && s.oldest_lsn < oldest);
  ck_assert_uint_ge(s.oldest_lsn, oldest);
  return i - 1;
}

void adopt_and_append(struct hash128 *cluster, struct wal_pos *pos, unsigned commits) {
  *pos = wal_genesis(cluster);
  ck_assert_int_eq(engine_adopt_cluster(e, cluster), DW_OK);
  replica_append(pos, 1, NULL, 0);
  while (commits--) replica_append(pos, 1, "\0\1\5\1\2\1k\0", 8);
}
