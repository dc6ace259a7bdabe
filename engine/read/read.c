/* Reading: consistency first (consistency.c), then one get on the store. */
#include "engine/read/read.h"

#include <stdlib.h>
#include <string.h>

#include "engine/clock/cluster_time.h"
#include "engine/commit/batch.h"
#include "engine/conditional/key_guard.h"
#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "engine/expiry/sweep.h"
#include "engine/format/value_header.h"
#include "engine/read/consistency.h"
#include "engine/role/withhold.h"
#include "engine/store/large_values.h"
#include "engine/store/prefetch_set.h"
#include "wal/base/hash.h"
#include "wal/base/index/key_hash.h"
#include "wal/base/status.h"

/* A reader has a seat in the store, or is counted in `calls`, at any moment: whoever closes the engine finds it. The
 * store is looked up once the consistency holds: it may have been replaced by one that is further. */
int read_enter(dw_engine *e, const dw_read_options *ro, struct store **store, unsigned *ticket) {
  if (engine_ours(e)) return DW_INVALID;
  *ticket = readers_enter(&e->readers);
  if (!read_holds(e, ro)) {
    const unsigned call = engine_call_begin(e);
    readers_leave(&e->readers, *ticket);
    int rc = read_consistent(e, ro);
    if (rc == DW_OK) *ticket = readers_enter(&e->readers);
    engine_call_end(e, call);
    if (rc) return rc;
  }
  *store = atomic_load(&e->store)->store;
  return DW_OK;
}

int read_key(struct read_key *k, uint8_t ns, const void *key, size_t klen) {
  int rc = batch_check_key(key, klen);
  if (rc) return rc;
  k->internal = klen + 1 > sizeof k->small ? malloc(klen + 1) : k->small;
  if (!k->internal) return dw_fail_nomem(klen + 1);
  k->internal[0] = ns;
  memcpy(k->internal + 1, key, klen);
  return DW_OK;
}

void read_key_free(struct read_key *k) {
  if (k->internal != k->small) free(k->internal);
}

__attribute__((noinline)) static int see_headed(struct read_plain *p, const char *val, size_t n) {
  struct value_head head;
  const size_t skip = value_head_get(store_value_tag(p->store), val, n, &head);
  if ((head.deadline_ms || head.first_field_ms) && p->asks) p->now_ms = cluster_time_now_ms(p->asks), p->asks = NULL;
  head.read_ms = p->now_ms;
  if (deadline_passed(value_expiry_ms(&head), head.read_ms)) return DW_NOT_FOUND;
  p->head = head;
  if (head.type == VALUE_SPLIT && p->split && split_reads.need != SPLIT_METADATA) {
    p->head.type = VALUE_BYTES;
    return split_string_parse(&head, val + skip, n - skip, p->split);
  }
  if (head.type && !p->any_type) return value_wrong_type(head.type);
  return p->see(p->arg, val + skip, n - skip);
}

/* The tag is looked up only now: a store knows it before it has a value that begins with it. */
int read_see_plain(void *arg, const char *val, size_t n) {
  struct read_plain *p = arg;
  return value_tagged(store_value_tag(p->store), val, n) ? see_headed(p, val, n) : p->see(p->arg, val, n);
}

static int read_piece(void *source, const uint8_t *key, size_t klen, store_see_fn see, void *arg) {
  const struct read_source *s = source;
  struct read_plain piece = {.store = s->store, .see = see, .arg = arg};
  if (s->snap) return s->snap->ops->snap_look(s->snap, key, klen, read_see_plain, &piece);
  return s->point ? s->store->ops->point_look(s->store, s->point, key, klen, read_see_plain, &piece)
                  : s->store->ops->look(s->store, key, klen, read_see_plain, &piece);
}

int read_split_string(const struct read_plain *p, struct read_source source, bool *replaced) {
  struct buf value = {0};
  if (store_reads.memory_only && split_string_needed_bytes(p->split) >= LARGE_VALUE_BYTES) return DW_WOULD_BLOCK;
  int rc = split_string_read(p->split, read_piece, &source, &value);
  if (rc == DW_NOT_FOUND && replaced) *replaced = true;
  if (rc == DW_NOT_FOUND) rc = split_string_damaged();
  if (rc == DW_OK) rc = p->see(p->arg, (const char *)value.data, p->split->length);
  buf_free(&value);
  return rc;
}

/* The key may be replaced while its pieces are read. A snapshot rules that out, but costs more. */
__attribute__((noinline)) static int finish_split_look(struct store *store, struct read_plain *p, const uint8_t *key,
                                                       size_t klen) {
  struct read_source source = {.store = store};
  bool replaced = false;
  int rc = read_split_string(p, source, &replaced);
  if (!replaced || (rc = store->ops->snap_create(store, &source.snap))) return rc;
  rc = source.snap->ops->snap_look(source.snap, key, klen, read_see_plain, p);
  if (rc == FOUND_SPLIT_STRING) rc = read_split_string(p, source, NULL);
  source.snap->ops->snap_destroy(source.snap);
  return rc;
}

/* The guard is asked again if the key is missing, because it may have been withdrawn and deleted during the read. */
__attribute__((noinline)) static int look_guarded(dw_engine *e, struct store *store, struct read_plain *p,
                                                  const uint8_t *key, size_t klen) {
  const struct slice name = {key + 1, klen - 1};
  const struct read_position at = {.lsn = e->applied_lsn};
  int rc = key_guard_check_read(e, key[0], name, at);
  if (rc == DW_OK) rc = store->ops->look(store, key, klen, read_see_plain, p);
  if (rc == FOUND_SPLIT_STRING) rc = finish_split_look(store, p, key, klen);
  return rc == DW_NOT_FOUND && key_guard_check_read(e, key[0], name, at) ? DW_WRONG_SHARD : rc;
}

int engine_look(dw_engine *e, const dw_read_options *ro, uint8_t ns, const void *key, size_t klen, engine_see_fn see,
                void *arg) {
  struct read_key k;
  struct store *store;
  unsigned ticket;
  if (e->tenure.withheld_lsn && withhold_check_read(e, ns)) return DW_STALE; /* the test saves a call */
  int rc = read_key(&k, ns, key, klen);
  if (rc) return rc;
  rc = read_enter(e, ro, &store, &ticket);
  if (rc == DW_OK) {
    struct split_string split;
    struct read_plain plain = {.store = store, .see = see, .arg = arg, .asks = e, .split = &split};
    rc = e->key_guard ? look_guarded(e, store, &plain, k.internal, klen + 1)
                      : store->ops->look(store, k.internal, klen + 1, read_see_plain, &plain);
    if (rc == FOUND_SPLIT_STRING) rc = finish_split_look(store, &plain, k.internal, klen + 1);
    if (rc == DW_OK && e->opt.max_bytes) sweep_read(e, k.internal, klen + 1); /* the test saves a call */
    store_leave(e, ticket);
  }
  read_key_free(&k);
  return rc;
}

void engine_look_ahead(dw_engine *e, uint8_t ns, const struct engine_key *keys, size_t n) {
  uint64_t hashes[LOOK_AHEAD];
  size_t count = 0;
  unsigned ticket;
  uint8_t internal[256] = {ns}; /* longer ones come when they come */
  if (n < 2 || engine_ours(e)) return;
  for (size_t i = 0; i < n && i < LOOK_AHEAD; i++) {
    if (!keys[i].data || keys[i].n >= sizeof internal) continue;
    memcpy(internal + 1, keys[i].data, keys[i].n);
    hashes[count++] = key_hash(internal, keys[i].n + 1);
  }
  struct store *store = store_enter(e, &ticket);
  if (store->ops->ahead) store->ops->ahead(store, hashes, count);
  store_leave(e, ticket);
}

bool engine_any_large_value(dw_engine *e) {
  return large_values_any(e->large);
}

size_t engine_large_value(dw_engine *e, uint8_t ns, const void *key, size_t klen) {
  uint8_t small[512], *internal = small;
  if (!large_values_any(e->large) || klen > DW_MAX_KEY_BYTES) return 0;
  if (klen + 1 > sizeof small && !(internal = malloc(klen + 1))) return 0;
  internal[0] = ns;
  if (klen) memcpy(internal + 1, key, klen);
  size_t size = large_values_size(e->large, hash64(internal, klen + 1));
  if (internal != small) free(internal);
  return size;
}

void read_give(dw_value *out, const struct store_copy *copy) {
  *out = (dw_value){.data = copy->val, .size = copy->n};
  void (*release)(char *) = store_free_copy;
  memcpy(&out->owner, &release, sizeof release); /* who frees it; the value outlives even the engine */
}

int read_result(int rc) {
  return rc == DW_NOT_FOUND ? dw_fail_text(rc, "no such key") : rc;
}

int dw_get(dw_engine *e, const dw_read_options *ro, const void *key, size_t klen, dw_value *out) {
  CANCEL_GUARD;
  struct store_copy copy = {0};
  if (!e || !out) return dw_fail(DW_INVALID, "dw_get: the engine and the output pointer must not be NULL");
  int rc = engine_look(e, ro, NS_USER, key, klen, store_copy_value, &copy);
  if (rc == DW_OK) read_give(out, &copy);
  return read_result(rc);
}

dw_point engine_read_point(dw_engine *e) {
  conditional_writes_track(e);
  return applied_point(e);
}

int dw_get_at(dw_engine *e, const dw_read_options *ro, const void *key, size_t klen, dw_value *out, dw_point *at) {
  CANCEL_GUARD;
  if (!e || !at)
    return dw_fail(DW_INVALID, "dw_get_at: the engine and the output pointer for the read position must not be NULL");
  conditional_writes_track(e);
  int rc = read_consistent(e, ro);
  if (rc) return rc;
  const dw_point point = applied_point(e); /* first: what is read may be newer, never older */
  rc = dw_get(e, NULL, key, klen, out);
  if (rc == DW_OK || rc == DW_NOT_FOUND) *at = point;
  return rc;
}

struct into {
  char *buf;
  size_t cap, n;
};

static int see_into(void *arg, const char *val, size_t n) {
  struct into *i = arg;
  const size_t some = n < i->cap ? n : i->cap;
  if (some) memcpy(i->buf, val, some);
  i->n = n;
  return DW_OK;
}

int dw_get_into(dw_engine *e, const dw_read_options *ro, const void *key, size_t klen, void *buf, size_t cap,
                size_t *vlen) {
  CANCEL_GUARD;
  struct into into = {buf, cap, 0};
  if (!e || !vlen || (cap && !buf))
    return dw_fail(DW_INVALID,
                   "dw_get_into: the engine, the buffer and the output pointer for the length must not be NULL");
  int rc = engine_look(e, ro, NS_USER, key, klen, see_into, &into);
  if (rc == DW_OK) *vlen = into.n;
  return read_result(rc);
}

void dw_value_release(dw_value *v) {
  if (!v || !v->owner) return;
  void (*release)(char *);
  memcpy(&release, &v->owner, sizeof release);
  release((char *)(uintptr_t)v->data);
  *v = (dw_value){0};
}
