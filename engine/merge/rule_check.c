/* Checks that the records of a prefix fit its new rule (state.h). The caller's thread scans a snapshot, so that no
 * writer waits. The log leader then checks only the records that were written since. */
#include "engine/format/features.h"
#include "engine/merge/state.h"

struct check {
  dw_engine *e;
  const struct merge_state *state;
  struct slice prefix;
  struct merge_rule before, after;
  struct buf written; /* the keys of the records since the snapshot, each with its length */
};

/* Returns false if the change needs no check. */
static bool begin(struct check *c, dw_engine *e, const struct merge_state *s, const struct merge_rule_change *change) {
  struct merge_row row;
  *c = (struct check){.e = e, .state = s, .prefix = slice_of_bytes(change->prefix)};
  c->before = merge_rule_of(s, c->prefix);
  c->after = merge_rule_parse(change->rule, &row) ? merge_outer_rule(s, c->prefix) : row.rule;
  const bool ends_home = c->before.kind == MERGE_HOME && c->after.kind != MERGE_HOME &&
                         engine_features(e) & BLOCK_FEATURE_EXTENDED_MERGE; /* it may have collections */
  return s->any_linked && (ends_home || merge_rule_family(c->before.kind) != merge_rule_family(c->after.kind));
}

static bool is_affected(const struct check *c, struct slice record_key, struct merge_key *k) {
  if (!merge_key_parse(record_key, k) || !slice_begins(k->key, c->prefix) || !merge_is_linked(c->state, k->key))
    return false;
  const struct merge_row *rule = merge_rows_match(&c->state->settings, ROW_RULE, k->key);
  return !rule || rule->prefix_n <= c->prefix.n;
}

static int check_record(const struct check *c, const struct merge_key *k, const struct merge_record *record) {
  if (merge_survives_change(record, &c->before, &c->after)) return DW_OK;
  return dw_fail(DW_INVALID,
                 "cannot change the rule: the linked key %s in database %u was written under %s, and the new rule "
                 "cannot merge it. %s",
                 merge_key_label(c->e, k->key).text, k->database,
                 merge_rule_text(merge_rows_match(&c->state->settings, ROW_RULE, k->key)).text,
                 c->before.kind == MERGE_BOUNDED
                     ? "Give all clusters the rule bounded, delete the key, and wait until all of them have the delete"
                     : "Use a new prefix, or save its value in every cluster and then delete it");
}

static int scan_database(const struct check *c, dw_snapshot *snapshot, unsigned database) {
  uint8_t from[1 + DW_MAX_PREFIX_BYTES] = {(uint8_t)database};
  struct merge_record record = {0};
  struct slice key;
  struct merge_key k;
  size_t n;
  dw_iter *it;
  if (c->prefix.n) memcpy(from + 1, c->prefix.data, c->prefix.n);
  int rc = engine_snapshot_iter(snapshot, NS_MERGE_STATE, &(dw_range){from, 1 + c->prefix.n, NULL, 0}, true, &it);
  if (rc) return rc;
  for (dw_iter_seek_first(it); rc == DW_OK && dw_iter_valid(it); dw_iter_next(it)) {
    key.data = (const uint8_t *)dw_iter_key(it, &key.n);
    if (!slice_begins(key, (struct slice){from, 1 + c->prefix.n})) break;
    if (!is_affected(c, key, &k)) continue;
    const char *bytes = dw_iter_value(it, &n);
    if ((rc = merge_record_decode(&record, bytes, n)) == DW_OK) rc = check_record(c, &k, &record);
  }
  if (rc == DW_OK) rc = dw_iter_status(it);
  dw_iter_destroy(it);
  merge_record_free(&record);
  return rc;
}

int merge_scan_for_rule(dw_engine *e, struct merge_rule_change *change) {
  struct merge_state s = {0};
  struct keyspace k = {0};
  struct check c;
  int rc = dw_snapshot_create(e, NULL, &k.snapshot);
  if (rc == DW_OK) rc = merge_state_read(e, &k, &s);
  const bool scans = rc == DW_OK && begin(&c, e, &s, change);
  for (unsigned db = 0; scans && rc == DW_OK && db < DATABASES; db++) rc = scan_database(&c, k.snapshot, db);
  change->scanned = dw_snapshot_point(k.snapshot);
  change->needs_scan = false;
  merge_state_free(&s);
  dw_snapshot_destroy(k.snapshot);
  return rc;
}

/* Returns true if the scan must be repeated. */
static bool note_written(void *arg, const struct logged_op *op) {
  struct check *c = arg;
  const struct slice key = {op->key + 1, op->klen - 1};
  if (op->key[0] != NS_MERGE_STATE) return op->key[0] == NS_MERGE_RULES;
  return is_affected(c, key, &(struct merge_key){0}) && append_with_length(&c->written, key) != DW_OK;
}

int merge_check_since_scan(struct merge *m, struct write_view *v, struct merge_rule_change *change) {
  struct check c;
  struct slice key;
  struct merge_key k;
  if (!begin(&c, m->engine, &m->state, change)) return DW_OK;
  int rc = write_view_check_since(v, &change->scanned, note_written, &c); /* this also starts the tracking */
  if (rc == DW_OK && !change->scanned.lsn) rc = DW_CONFLICT;
  change->needs_scan = rc == DW_CONFLICT;
  if (change->needs_scan)
    dw_fail(rc, "the rule was not changed: too much was written while the keys of its prefix were checked. Try again "
                "with fewer writes");
  for (struct slice rest = buf_slice(&c.written); rc == DW_OK && take_bytes(&rest, &key) && merge_key_parse(key, &k);)
    if ((rc = merge_key_load(m, v, &k)) == DW_OK) rc = check_record(&c, &k, &m->record);
  buf_free(&c.written);
  return rc;
}
