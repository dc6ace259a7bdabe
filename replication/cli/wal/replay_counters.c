/* See replay_counters.h. */
#include "replication/cli/wal/replay_counters.h"

#include "engine/log_readers/position.h"
#include "engine/role/diverged.h"
#include "engine/store/memory/treap.h"
#include "engine/txn/counter.h"
#include "replication/cli/cli.h"
#include "replication/cli/feed/feed_client.h"
#include "replication/server/resp/data_commands/hyperloglog.h"
#include "wal/base/status.h"

#define FEED_WAIT_MS 10u

enum number_kind replay_number_kind(struct slice value) {
  size_t digits = 0, points = 0;
  if (!value.n) return NOT_A_NUMBER;
  if (hll_check(value) == HLL_VALID) return HYPERLOGLOG;
  if (counter_parse((const char *)value.data, value.n, &(int64_t){0})) return WHOLE_NUMBER;
  for (size_t i = value.data[0] == '-'; i < value.n; i++) {
    if (value.data[i] != '.' && (value.data[i] < '0' || value.data[i] > '9')) return NOT_A_NUMBER;
    ++*(value.data[i] == '.' ? &points : &digits);
  }
  return digits && points <= 1 ? OTHER_NUMBER : NOT_A_NUMBER;
}

struct hashed_key {
  uint8_t bytes[1 + sizeof(struct hash128)];
};

static struct hashed_key hash_key(uint8_t ns, const void *key, size_t n) {
  const struct hash128 hash = hash128(key, n);
  struct hashed_key hashed = {{ns}};
  memcpy(hashed.bytes + 1, &hash, sizeof hash);
  return hashed;
}

int replay_counters_watch(struct replay_counters *x, struct slice logged_key) {
  const struct hashed_key hashed = hash_key(logged_key.data[0], logged_key.data + 1, logged_key.n - 1);
  return treap_put(&x->unchanged, &hashed, sizeof hashed, "", 0);
}

bool replay_counters_is_unchanged(const struct replay_counters *x, uint8_t ns, struct slice key) {
  const struct hashed_key hashed = hash_key(ns, key.data, key.n);
  return treap_find(x->unchanged, &hashed, sizeof hashed) != NULL;
}

/* Gets the primary's position, and the one from which its feed is still unread. */
static int find_positions(const struct replay_counters *x, dw_position *from, dw_position *now) {
  struct feed_client *client = NULL;
  struct diverged_file *file = NULL;
  struct diverged_header header;
  int rc = diverged_open(env_posix(), x->file, &header, &file);
  if (rc) return rc;
  diverged_close(file);
  rc = feed_client_open(x->address, &(dw_feed_options){0}, &client);
  if (rc == DW_OK) rc = feed_client_position(client, now);
  feed_client_close(client);
  if (rc || !now->lsn) return rc;
  from->lsn = x->read_lsn ? x->read_lsn : header.parted.lsn;
  if (!position_is_in_cluster(now, &header.cluster_id) || now->lsn < from->lsn)
    return dw_fail(DW_INVALID, "it does not have the history that the file continues");
  position_extend(from, now);
  return DW_OK;
}

static int read_changes(struct replay_counters *x) {
  struct feed_client *client = NULL;
  dw_position at = {0}, now = {0};
  int rc = find_positions(x, &at, &now);
  if (rc == DW_OK && at.lsn < now.lsn) rc = feed_client_open(x->address, &(dw_feed_options){.from = &at}, &client);
  while (rc == DW_OK && at.lsn < now.lsn) {
    const dw_change *c;
    rc = feed_client_next(client, FEED_WAIT_MS, &c);
    if (rc == DW_OK && c->kind == DW_CHANGE_STRING) {
      const struct hashed_key hashed = hash_key(database_ns(c->database), c->key.data, c->key.size);
      rc = treap_delete(&x->unchanged, &hashed, sizeof hashed);
    }
    if (rc == DW_OK || rc == DW_TIMEOUT) rc = feed_client_position(client, &at);
  }
  feed_client_close(client);
  x->read_lsn = now.lsn;
  return rc;
}

void replay_counters_catch_up(struct replay_counters *x) {
  const int rc = x->unchanged ? read_changes(x) : DW_OK;
  if (rc == DW_OK) return;
  cli_wrong("diverged replay", "warning: the change feed of %s does not show which counters it has changed: %s",
            x->address, rc == DW_STALE ? "it no longer has all changes since the logs diverged" : dw_last_error());
  replay_counters_free(x);
}

void replay_counters_free(struct replay_counters *x) {
  treap_unref(x->unchanged);
  x->unchanged = NULL;
}
