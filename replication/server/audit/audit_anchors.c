/* See audit_anchors.h. */
#include "replication/server/audit/audit_anchors.h"

#include <endian.h>
#include <stdlib.h>

#include "engine/commit/batch_v2.h"
#include "engine/core/engine.h"
#include "replication/node/audit_anchor_relay.h"
#include "replication/server/audit/audit_writer.h"
#include "replication/server/users/users.h"
#include "wal/base/service/service.h"
#include "wal/base/status.h"

#define KEY_BYTES (8u + ANCHOR_CURSOR_BYTES)
#define ROW_VERSION 1u
#define EVERY_NS 1000000000ull
#define HOUR_NS 3600000000000ull

/* ---- in the store --------------------------------------------------------------------------------------- */

static void make_key(uint8_t key[KEY_BYTES], uint64_t node_id, uint64_t run, uint32_t hour) {
  const uint64_t wide[2] = {htobe64(node_id), htobe64(run)};
  const uint32_t narrow = htobe32(hour);
  memcpy(mempcpy(key, wide, sizeof wide), &narrow, sizeof narrow);
}

bool anchor_row_decode(const uint8_t row[ANCHOR_ROW_BYTES], struct anchor *a, uint32_t *hour) {
  *hour = get_u32(row + 4);
  return get_u32(row) == ROW_VERSION && anchor_decode(row + 8, a);
}

int anchor_rows(dw_engine *e, uint64_t node_id, uint8_t cursor[ANCHOR_CURSOR_BYTES], struct buf *rows, bool *more) {
  uint8_t from[KEY_BYTES], to[KEY_BYTES + 1];
  dw_iter *it = NULL;
  make_key(from, node_id, 0, 0);
  memcpy(from + 8, cursor, ANCHOR_CURSOR_BYTES);
  memset(mempcpy(to, from, 8), 0xff, sizeof to - 8);
  const dw_range range = {.from = from, .from_len = sizeof from, .to = to, .to_len = sizeof to};
  int rc = engine_iter(e, NULL, NS_AUDIT, &range, true, &it);
  *more = false;
  if (rc) return rc;
  dw_iter_seek_first(it);
  for (unsigned n = 0; rc == DW_OK && !*more && dw_iter_valid(it); dw_iter_next(it)) {
    size_t klen, vlen;
    const char *key = dw_iter_key(it, &klen), *row = dw_iter_value(it, &vlen);
    if (klen != KEY_BYTES || vlen < ANCHOR_ROW_BYTES) continue;
    if ((*more = n++ == ANCHOR_PAGE))
      memcpy(cursor, key + 8, ANCHOR_CURSOR_BYTES);
    else
      rc = buf_append(rows, row, ANCHOR_ROW_BYTES);
  }
  if (rc == DW_OK) rc = dw_iter_status(it);
  dw_iter_destroy(it);
  return rc;
}

static int see_place(void *place, const char *row, size_t n) {
  struct anchor a;
  uint32_t hour;
  if (n >= ANCHOR_ROW_BYTES && anchor_row_decode((const uint8_t *)row, &a, &hour))
    *(uint64_t *)place = anchor_position(&a);
  return DW_OK;
}

static int put_if_further(dw_engine *e, dw_batch *b, const struct anchor *a, uint32_t hour) {
  uint8_t key[KEY_BYTES], row[ANCHOR_ROW_BYTES];
  uint64_t place = 0;
  make_key(key, a->node_id, a->run, 0);
  int rc = engine_look(e, NULL, NS_AUDIT, key, sizeof key, see_place, &place);
  if ((rc && rc != DW_NOT_FOUND) || place >= anchor_position(a)) return rc;
  put_u32(row, ROW_VERSION);
  put_u32(row + 4, hour);
  anchor_encode(a, row + 8);
  rc = batch_put_in(b, NS_AUDIT, key, sizeof key, row, sizeof row);
  make_key(key, a->node_id, a->run, hour);
  return rc ? rc : batch_put_in(b, NS_AUDIT, key, sizeof key, row, sizeof row);
}

/* ---- the thread ----------------------------------------------------------------------------------------- */

struct anchorer {
  dw_engine *e;
  struct audit *audit;
  struct users *users;
  uint64_t run;
  dw_status status; /* used only by the thread */
  struct service service;
};

/* A primary without a streaming follower may have been replaced. A write would then make the logs diverge, and the
 * anchor would be lost anyway. */
static bool may_write(struct anchorer *k) {
  uint32_t followers, peers;
  if (engine_settled(k->e, NULL) != DW_OK || dw_status_get(k->e, &k->status) != DW_OK) return false;
  for (uint32_t i = 0; i < k->status.follower_count; i++)
    if (k->status.followers[i].state == DW_PEER_STREAMING) return true;
  engine_known_count(k->e, &followers, &peers);
  return !followers && !engine_has_peers(k->e);
}

/* Errors are not logged: whatever fails this write fails all writes and is reported there. The next round retries. */
static void write_anchors(struct anchorer *k, struct node *node) {
  struct env *env = engine_env(k->e);
  struct anchors all;
  dw_batch *b = dw_batch_create();
  int rc = b ? DW_OK : DW_NO_MEMORY;
  anchors_take(node, &all);
  for (uint32_t i = 0; rc == DW_OK && i < all.count; i++)
    rc = put_if_further(k->e, b, &all.at[i], (uint32_t)(env->ops->wall_ns(env) / HOUR_NS));
  if (rc == DW_OK && dw_batch_count(b) && may_write(k)) (void)dw_write(k->e, NULL, b, NULL);
  dw_batch_destroy(b);
}

static void round_of(struct anchorer *k) {
  struct node *node = engine_replication(k->e);
  struct engine_identity id;
  if (!node || engine_format(k->e) < BATCH_NEWER_BLOCK || !users_any(k->users)) return;
  engine_identity(k->e, &id);
  struct anchor own = {.node_id = id.node_id, .directory = get_u64(id.incarnation.b), .run = k->run};
  if (audit_writer_reached(k->audit, &own)) anchors_add_pending(node, &own);
  if (id.role == DW_PRIMARY) write_anchors(k, node);
}

static void run(void *arg) {
  struct anchorer *k = arg;
  while (service_sleep(&k->service, EVERY_NS)) round_of(k);
}

int anchorer_start(dw_engine *e, struct audit *audit, struct users *users, struct anchorer **out) {
  struct anchorer *k = calloc(1, sizeof *k);
  if (!k) return dw_fail_nomem(sizeof *k);
  k->e = e, k->audit = audit, k->users = users;
  service_init(&k->service, engine_env(e));
  int rc = engine_env(e)->ops->random(engine_env(e), &k->run, sizeof k->run);
  if (rc == DW_OK) rc = service_start(&k->service, run, k, "dw-anchors");
  if (rc)
    anchorer_stop(k);
  else
    *out = k;
  return rc;
}

void anchorer_stop(struct anchorer *k) {
  if (k) service_destroy(&k->service);
  free(k);
}
