/* Checks the existing keys of a prefix before it is linked (exchange.h). */
#include <inttypes.h>

#include "engine/core/access.h"
#include "engine/merge/state.h"
#include "engine/txn/counter.h"

#define CHECK_NS 2000000000u /* an operator or a puller waits for the answer */

struct check {
  dw_engine *e;
  dw_snapshot *snapshot;
  struct merge_state state;
  uint64_t until_ns;
};

/* Returns an error if the key's rule cannot merge the iterator's value. */
static int check_key(dw_engine *e, const struct merge_state *s, const dw_iter *it, struct slice key) {
  const struct value_head head = {.type = engine_iter_type(it), .deadline_ms = dw_iter_deadline(it)};
  const int rc = merge_check_value(s, key, &head, e);
  if (rc || head.type) return rc;
  const enum merge_rule_kind kind = merge_rule_of(s, key).kind;
  size_t n;
  int64_t number;
  const char *value = dw_iter_value(it, &n);
  if (n > DW_MAX_LINKED_VALUE_BYTES)
    return dw_fail(DW_INVALID, "the value of the key %s has more than %u bytes", merge_key_label(e, key).text,
                   DW_MAX_LINKED_VALUE_BYTES);
  if (kind != MERGE_COUNTER && kind != MERGE_BOUNDED) return DW_OK;
  if (!counter_parse(value, n, &number))
    return dw_fail(DW_INVALID, "the value of the key %s is not an integer, which its merge rule requires",
                   merge_key_label(e, key).text);
  const int64_t lowest = kind == MERGE_BOUNDED ? 0 : -MERGE_COUNTER_MAX;
  if (number < lowest || number > MERGE_COUNTER_MAX)
    return dw_fail(DW_INVALID,
                   "the value of the key %s is not between %" PRId64 " and %" PRId64 ", which its merge rule requires",
                   merge_key_label(e, key).text, lowest, MERGE_COUNTER_MAX);
  return DW_OK;
}

static int check_database(const struct check *c, unsigned database, struct slice prefix) {
  struct slice key;
  dw_iter *it;
  int rc =
      engine_snapshot_iter(c->snapshot, database_ns(database), &(dw_range){prefix.data, prefix.n, NULL, 0}, false, &it);
  if (rc) return rc;
  for (dw_iter_seek_first(it); rc == DW_OK && dw_iter_valid(it) && engine_mono_ns(c->e) < c->until_ns;
       dw_iter_next(it)) {
    key.data = (const uint8_t *)dw_iter_key(it, &key.n);
    if (!slice_begins(key, prefix)) break;
    if (check_key(c->e, &c->state, it, key))
      rc = dw_fail_prefix(DW_INVALID,
                          "nothing was linked, because of a key in database %u. Set another rule, delete the key, or "
                          "link other prefixes. The reason",
                          database);
  }
  if (rc == DW_OK) rc = dw_iter_status(it);
  dw_iter_destroy(it);
  return rc;
}

int merge_check_existing_keys(dw_engine *e, struct merge_prefixes p) {
  struct check c = {.e = e, .until_ns = engine_mono_ns(e) + CHECK_NS};
  int rc = dw_snapshot_create(e, NULL, &c.snapshot);
  if (rc == DW_OK) rc = merge_state_read(e, &(struct keyspace){.snapshot = c.snapshot}, &c.state);
  for (size_t i = 0; i < p.count; i++) {
    const struct slice prefix = slice_of_bytes(p.at[i]);
    if (merge_rows_match(&c.state.settings, ROW_LINKED, prefix)) continue;
    for (unsigned db = 0; rc == DW_OK && db < DATABASES; db++) rc = check_database(&c, db, prefix);
  }
  merge_state_free(&c.state);
  dw_snapshot_destroy(c.snapshot);
  return rc;
}
