/* The `script` rule. Only the designated cluster runs the resolver, and only for concurrent versions. Its result
 * replaces all of them, so a result never causes another run. A resolver that fails is not retried until the record
 * changes, the resolver is replaced or the records are scanned again. */
#include <stdlib.h>

#include "engine/core/cancel_guard.h"
#include "engine/merge/tasks.h"

int dw_merge_set_resolver(dw_engine *e, dw_resolver_fn fn, void *arg) {
  CANCEL_GUARD;
  if (!e) return dw_fail_null("dw_merge_set_resolver", "the engine");
  struct resolver *r = merge_tasks_resolver(e);
  pthread_mutex_lock(&r->mu);
  r->fn = fn;
  r->arg = arg;
  pthread_mutex_unlock(&r->mu);
  if (fn) merge_tasks_rescan(e);
  return DW_OK;
}

bool resolver_is_needed(const struct merge_state *s, struct merge_rule rule, const struct merge_record *r) {
  return rule.kind == MERGE_SCRIPT && rule.cluster == s->cluster && merge_has_conflict(r, &rule);
}

static int latest_first(const void *a, const void *b) {
  const struct merge_entry *x = a, *y = b;
  if ((x->kind == MERGE_NO_VERSION) != (y->kind == MERGE_NO_VERSION)) return x->kind == MERGE_NO_VERSION ? 1 : -1;
  return x->time != y->time ? (x->time < y->time ? 1 : -1) : merge_origin_compare(y->origin, x->origin);
}

static int keep_result(const dw_merge_version *result, struct resolution *r) {
  r->deleted = result->deleted != 0;
  r->deadline_ms = result->deadline_ms;
  if (r->deleted || !result->value.size) return DW_OK;
  if (!result->value.data || result->value.size > DW_MAX_LINKED_VALUE_BYTES)
    return dw_fail(DW_INVALID, "its result is NULL or larger than %u bytes", DW_MAX_LINKED_VALUE_BYTES);
  return buf_append(&r->value, result->value.data, result->value.size);
}

/* Reorders the record's entries. */
static int call(struct resolver *resolver, const struct merge_state *s, const struct merge_key *k,
                struct merge_record *record, struct resolution *r) {
  dw_merge_version *versions = calloc(record->entries_n, sizeof *versions);
  struct merge_text *names = calloc(record->entries_n, sizeof *names);
  int rc = DW_NO_MEMORY;
  if (versions && names) {
    dw_merge_conflict c = {.database = k->database, .key = {k->key.data, k->key.n}, .versions = versions};
    qsort(record->entries, record->entries_n, sizeof *record->entries, latest_first);
    for (; c.count < record->entries_n && record->entries[c.count].kind != MERGE_NO_VERSION; c.count++) {
      const struct merge_entry *e = &record->entries[c.count];
      names[c.count] = merge_cluster_name(s, e->origin.cluster);
      versions[c.count] = (dw_merge_version){.value = {e->vlen ? (const void *)e->value : "", e->vlen},
                                             .deleted = e->kind == MERGE_TOMBSTONE,
                                             .deadline_ms = e->deadline_ms,
                                             .written_ms = hybrid_time_ms(e->time),
                                             .cluster = names[c.count].text};
    }
    dw_merge_version result = versions[0];
    dw_fail(DW_INVALID, "it returned an error");
    pthread_mutex_lock(&resolver->mu);
    rc = resolver->fn ? resolver->fn(resolver->arg, &c, &result) : DW_NOT_FOUND;
    if (rc == DW_OK) rc = keep_result(&result, r);
    pthread_mutex_unlock(&resolver->mu);
  } else {
    dw_fail_nomem(record->entries_n * sizeof *names);
  }
  free(versions);
  free(names);
  return rc;
}

void resolver_run(dw_engine *e, struct resolver *resolver, const struct merge_state *s, struct resolution *r) {
  struct merge_record record = {0};
  struct merge_key k;
  if (!merge_key_parse(buf_slice(&r->record_key), &k)) return;
  int rc = merge_record_decode(&record, r->record.data, r->record.len);
  if (rc == DW_OK) rc = call(resolver, s, &k, &record, r);
  r->resolved = rc == DW_OK;
  if (rc && rc != DW_NOT_FOUND) {
    const struct dw_message why = dw_error_keep();
    engine_log(e, DW_LOG_WARN, "a merge resolver failed, so the latest write stays visible: %s", why.text);
  }
  merge_record_free(&record);
}

int resolver_write(struct merge *m, struct write_view *v, dw_batch *out, const struct resolution *r) {
  struct merge_record seen = {0};
  struct merge_visible visible;
  struct merge_key k;
  bool changed = false;
  if (!r->resolved || !merge_key_parse(buf_slice(&r->record_key), &k)) return DW_OK;
  const struct merge_rule rule = merge_rule_of(&m->state, k.key);
  int rc = merge_key_load(m, v, &k);
  if (rc == DW_OK) rc = merge_record_decode(&seen, r->record.data, r->record.len);
  if (rc == DW_OK) rc = merge_join(&m->joined, &seen, &m->record, &changed);
  merge_record_free(&seen);
  if (rc || !resolver_is_needed(&m->state, rule, &m->record)) return rc;
  if (changed || m->record_bytes > DW_MAX_LINKED_VALUE_BYTES) { /* a commit that is too large would fail for all keys */
    merge_tasks_note_record(m, &m->record);
    return DW_OK;
  }
  const struct merge_update update = {.kind = r->deleted ? MERGE_DELETE : MERGE_PUT,
                                      .value = r->value.data,
                                      .vlen = r->value.len,
                                      .deadline_ms = r->deadline_ms};
  rc = merge_key_update(m, v, out, &k, &update);
  if (rc) return rc;
  merge_visible(&m->record, &rule, &visible);
  return merge_key_show(v, out, &k, rule, &visible);
}
