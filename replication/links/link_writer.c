/* See link_writer.h. */
#include "replication/links/link_writer.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/admission/admission_run.h"
#include "engine/conditional/long_write.h"
#include "engine/policy/policy_write.h"
#include "engine/read/prefetch.h"
#include "engine/erasure/links.h"
#include "replication/links/link_records.h"
#include "wal/base/minmax.h"

#define WRITES_IN_FLIGHT 4u
#define BATCH_BYTES (128u << 10)                   /* all local writers wait while a batch is merged, so it is small */
#define LONG_BATCH_BYTES (2 * (size_t)BATCH_BYTES) /* a large commit makes such a batch, and a worker merges it */
/* A small batch can make a large write, because a conflict logs the local value again. A write that has reached the
 * first size ends after the source's current commit. At the second size it ends at once, to stay within
 * DW_MAX_BATCH_BYTES. */
#define WRITE_BYTES (16u << 20)
#define WRITE_MAX_BYTES (72u << 20)

struct write {
  struct link_writer *writer;
  struct link_batch batch;
  struct link_place place;         /* after the write */
  uint64_t previous_sequence;      /* of the write that it must follow */
  struct prefetch_set *prefetched; /* this cluster's records of the batch's keys; may be NULL */
  struct erasure_suspects suspects;
  struct link_place stored; /* before the write */
  struct buf erasures;      /* of dw_bytes: the records that a worker has passed */
  struct merge_content content;
  dw_bytes last_key; /* of the record that was merged last */
  bool partly, lacks_deletes;
  bool done; /* guarded by mu */
  int rc;
  struct dw_message why;
};

struct link_writer {
  /* Constant */
  dw_engine *e;
  char name[DW_LINK_NAME_BYTES];
  struct buf prefix_bytes;
  struct merge_filter *snapshot_progress; /* may be NULL */
  struct link_prefixes prefixes;
  struct merge_source source;
  uint64_t epoch, rules_hash;
  bool holds_position, stores_no_position;
  dw_lsn source_lsn, reached_lsn; /* as for link_age_update */
  bool source_lost_commits;       /* as in struct erasure_arrival */
  struct erasure_link *erasures;

  /* The first write has found the place that this connection began with. Only decide uses it. If that place was
   * outdated, the stored number may be from an earlier epoch, which last_sequence does not cover. */
  bool has_begun;
  uint64_t first_sequence; /* of that place; constant */

  uint64_t *last_sequence; /* as in the options */
  struct link_place place; /* after the newest write */
  struct link_batch next;
  struct write writes[WRITES_IN_FLIGHT];
  unsigned oldest, count;
  struct write_stream stream;

  pthread_mutex_t mu;
  unsigned references; /* the owner and each write that has not completed */
  void (*wake)(void *arg);
  void *arg;
};

static void batch_free(struct link_batch *b) {
  buf_free(&b->entries);
  buf_free(&b->progress);
}

/* Requires mu, and releases it. */
static void drop_reference(struct link_writer *w) {
  const bool last = --w->references == 0;
  pthread_mutex_unlock(&w->mu);
  if (!last) return;
  for (unsigned i = 0; i < WRITES_IN_FLIGHT; i++) batch_free(&w->writes[i].batch);
  batch_free(&w->next);
  buf_free(&w->prefix_bytes);
  merge_filter_destroy(w->snapshot_progress);
  erasure_link_destroy(w->erasures);
  pthread_mutex_destroy(&w->mu);
  free(w);
}

void link_writer_destroy(struct link_writer *w) {
  if (!w) return;
  pthread_mutex_lock(&w->mu);
  w->wake = NULL;
  drop_reference(w);
}

int link_writer_create(const struct link_writer_options *o, struct link_writer **out) {
  struct link_writer *w = malloc(sizeof *w);
  if (!w) return dw_fail_nomem(sizeof *w);
  *w = (struct link_writer){
      .e = o->engine, .epoch = o->epoch, .place = o->place, .references = 1, .wake = o->wake, .arg = o->arg};
  pthread_mutex_init(&w->mu, NULL);
  snprintf(w->name, sizeof w->name, "%s", o->name);
  int rc = link_bytes_keep(&w->prefix_bytes, o->prefixes);
  if (rc == DW_OK && o->snapshot_progress.size)
    rc = merge_filter_create((dw_bytes){0}, o->snapshot_progress, &w->snapshot_progress);
  if (rc == DW_OK) rc = erasure_link_create(o->engine, get_u64(o->source.origin.cluster), o->history, &w->erasures);
  if (rc) {
    link_writer_destroy(w);
    return rc;
  }
  w->source_lsn = o->source_lsn;
  w->source_lost_commits = o->source_lost_commits;
  w->reached_lsn = o->place.position.lsn;
  w->source = o->source;
  w->place.origin = o->source.origin;
  w->place.incarnation = o->source.incarnation;
  w->rules_hash = o->rules_hash;
  w->holds_position = o->held != NULL;
  w->stores_no_position = o->stores_no_position;
  if (o->held) w->place.position = *o->held;
  w->first_sequence = o->place.sequence;
  w->last_sequence = o->last_sequence;
  (void)link_prefixes_decode(link_bytes_of(&w->prefix_bytes), &w->prefixes);
  *out = w;
  return DW_OK;
}

struct link_batch *link_writer_batch(struct link_writer *w) {
  return &w->next;
}

bool link_writer_is_full(const struct link_writer *w) {
  return w->next.is_closed || (w->next.entries.len >= BATCH_BYTES && !w->next.awaits_record);
}

bool link_writer_is_idle(const struct link_writer *w) {
  return !w->count;
}

static struct erasure_arrival arrival_of(struct write *write, struct write_view *v, dw_batch *out) {
  const struct link_writer *w = write->writer;
  return (struct erasure_arrival){.link = w->erasures,
                                  .suspects = &write->suspects,
                                  .prefixes = link_merge_prefixes(&w->prefixes),
                                  .age = write->stored.age,
                                  .source = get_u64(write->place.origin.cluster),
                                  .source_lsn = w->source_lsn,
                                  .source_lost_commits = w->source_lost_commits,
                                  .in_snapshot = !write->batch.has_position || write->batch.ends_snapshot,
                                  .view = v,
                                  .out = out};
}

/* An origin that has ended may have sent commits without the progress that includes them, and then lost them. */
static int merge_earlier_progress(const struct write *write, struct write_view *v, dw_batch *out) {
  const struct link_writer *w = write->writer;
  const struct link_place *stored = &write->stored;
  if (!stored->has_position) return w->snapshot_progress ? merge_incoming_names(v, out, w->snapshot_progress) : DW_OK;
  if (memcmp(&stored->origin, &write->place.origin, sizeof stored->origin) == 0) return DW_OK;
  return merge_incoming_origin(v, out, link_merge_prefixes(&w->prefixes), stored->origin, stored->position.lsn);
}

static int merge_record(struct write *write, struct erasure_arrival *arrival, const struct link_entry *entry) {
  const int rc = erasure_arrival_merge(arrival, entry->key, entry->record, write->writer->snapshot_progress);
  write->last_key = entry->key;
  write->content.pieces.len = 0;
  return rc;
}

/* Sets `partly` if the write has no room for the whole batch. A worker leaves the erasures to the leader, so it
 * also stops before records that may depend on them. */
static int merge_entries(void *arg, struct write_view *v, dw_batch *out) {
  struct write *write = arg;
  const struct link_writer *w = write->writer;
  struct erasure_arrival arrival = arrival_of(write, v, out);
  struct link_entry entry;
  struct slice key;
  write->partly = false;
  write->erasures.len = write->content.pieces.len = write->content.receipts.len = 0;
  write_view_set_imported(v); /* a worker has a view of its own */
  int rc = merge_earlier_progress(write, v, out);
  if (rc == DW_OK) rc = merge_offer_content(v, &write->content);
  for (dw_bytes rest = link_bytes_of(&write->batch.entries);
       rc == DW_OK && !write->partly && link_entry_next(&rest, &entry);) {
    const bool is_erasure = link_entry_is(&entry, LINK_ERASURE_KEY);
    const bool needs_erasures = !is_erasure && write->erasures.len && erasure_arrival_has_more_suspects(&arrival);
    if (link_entry_is(&entry, LINK_COMMIT_END_KEY))
      write->partly = rest.size && out->body.len >= WRITE_BYTES;
    else if (link_entry_is(&entry, LINK_PIECE_KEY))
      rc = buf_append(&write->content.pieces, &entry.record, sizeof entry.record);
    else if (out->body.len >= WRITE_MAX_BYTES || needs_erasures)
      write->partly = true;
    else if (is_erasure)
      rc = write_view_on_worker(v) ? buf_append(&write->erasures, &entry.record, sizeof entry.record)
                                   : erasure_arrival_import(&arrival, entry.record);
    else if (!link_record_matches(&w->prefixes, entry.key, &key))
      rc = dw_fail(DW_CORRUPT, "the source sent a key that is outside the link's prefixes");
    else
      rc = merge_record(write, &arrival, &entry);
  }
  return rc ? rc : merge_incoming_end(v, out);
}

static bool is_long(const struct write *write) {
  return write->batch.entries.len >= LONG_BATCH_BYTES;
}

static bool moves_to_worker(const struct write *write, struct write_view *v) {
  if (!is_long(write)) return false;
  if (write_view_begin_short(v)) (void)write_view_expect_long(v);
  return write_view_end_short(v);
}

static int merge_batch(struct write *write, struct write_view *v, dw_batch *out) {
  const struct link_batch *b = &write->batch;
  const struct erasure_arrival arrival = arrival_of(write, v, out);
  const bool moves = moves_to_worker(write, v);
  int rc = moves ? write_view_run_long(v, out, merge_entries, write) : DW_OK;
  if (rc == DW_OK) rc = erasure_arrival_begin(&arrival);
  if (rc == DW_OK && !moves) rc = merge_entries(write, v, out);
  if (rc == DW_OK) rc = erasure_arrival_end(&arrival);
  if (rc == DW_OK) rc = merge_check_source(v, out, &write->writer->source);
  if (rc == DW_OK && write->stored.sequence == write->writer->first_sequence)
    rc = merge_note_connection(v, out, &write->writer->source);
  for (size_t i = 0; rc == DW_OK && i < write->erasures.len / sizeof(dw_bytes); i++)
    rc = erasure_arrival_import(&arrival, ((const dw_bytes *)(void *)write->erasures.data)[i]);
  if (rc || write->partly || !b->progress.len) return rc;
  if (b->ends_snapshot && (rc = merge_note_skipped(v, out, link_bytes_of(&b->progress), &write->lacks_deletes)))
    return rc;
  rc = merge_incoming_progress(v, out, arrival.prefixes, link_bytes_of(&b->progress));
  return rc ? rc : merge_link_caught_up(v, out, write->writer->name, arrival.prefixes);
}

/* The source leaves out what this node had when it connected. In another epoch, some of that may be lost. */
static int decide(void *arg, struct write_view *v, dw_batch *out) {
  struct write *write = arg;
  struct link_writer *w = write->writer;
  struct link_place stored;
  int rc = link_place_get(v, w->name, &stored);
  if (rc && rc != DW_NOT_FOUND) return rc;
  if (rc || stored.generation != write->place.generation || stored.sequence != write->previous_sequence ||
      (!w->has_begun && stored.sequence != w->first_sequence) || write_view_epoch(v) != w->epoch)
    return dw_fail(DW_STALE, "the link's settings, its position or this node's role have changed");
  w->has_begun = true;
  if ((rc = merge_check_source(v, NULL, &w->source))) return rc;
  if ((rc = merge_check_rules_hash(v, link_merge_prefixes(&w->prefixes), w->rules_hash))) return rc;
  const struct link_age age = stored.age =
      link_age_update(stored.age, merge_write_ms(v), w->source_lsn, w->reached_lsn);
  write_view_use_prefetched(v, write->prefetched);
  write_view_set_imported(v);
  write->stored = stored;
  rc = merge_batch(write, v, out);
  if (rc == DW_OK)
    rc = merge_incoming_receipts(v, out, link_merge_prefixes(&w->prefixes), &w->source, &write->content.receipts);
  write_view_end_group_if_slow(v);
  if (rc == DW_OK &&
      write->partly) { /* the next connection gets the batch again, and its merged part then adds nothing */
    stored.generation = write_view_lsn(v);
    return link_place_put(out, w->name, &stored);
  }
  stored = write->place;
  if (!w->holds_position) stored.stored_ms = write_view_now_ms(v);
  stored.age = age;
  stored.has_position &= !w->stores_no_position;
  if (write->lacks_deletes && write->batch.may_compare_again) {
    stored.has_position = write->batch.has_position = false;
    stored.generation = write_view_lsn(v);
  }
  return rc ? rc : link_place_put(out, w->name, &stored);
}

static void completed(void *arg, int rc, dw_lsn lsn) {
  struct write *write = arg;
  struct link_writer *w = write->writer;
  (void)lsn;
  prefetch_set_free(write->prefetched);
  erasure_suspects_free(&write->suspects);
  buf_free(&write->erasures);
  buf_free(&write->content.pieces);
  buf_free(&write->content.receipts);
  pthread_mutex_lock(&w->mu);
  write->done = true;
  write->rc = rc;
  if (rc) write->why = dw_error_keep();
  if (w->wake) w->wake(w->arg);
  drop_reference(w);
}

/* Otherwise all local writers would wait while the log leader reads the records from the disk. */
static struct prefetch_set *prefetch_records(const struct link_writer *w) {
  struct prefetch_set *set = NULL;
  struct link_entry entry;
  for (dw_bytes rest = link_bytes_of(&w->next.entries); link_entry_next(&rest, &entry);) {
    if (entry.key.size == 1) continue; /* it is not a record */
    if (!prefetch_needed(w->e, NULL, NS_MERGE_STATE, entry.key.data, entry.key.size)) continue;
    if (!set && !(set = prefetch_set_create(1 + rest.size / 64, PREFETCH_BYTES))) break;
    struct prefetch_entry *added = prefetch_add(set, NS_MERGE_STATE, entry.key.data, entry.key.size);
    if (added) (void)prefetch_load(w->e, set, added);
  }
  return set;
}

/* Without the hint, a cluster that lacks followers for its default mode would refuse keys that have an async policy. */
static void hint_policy(const struct link_writer *w, struct policy_lookup *hint) {
  struct link_entry entry;
  struct slice key;
  if (!w->next.entries.len || !policy_hint_begin(w->e, hint)) return;
  for (dw_bytes rest = link_bytes_of(&w->next.entries); link_entry_next(&rest, &entry);)
    if (link_record_matches(&w->prefixes, entry.key, &key)) policy_lookup_key(hint, key.data, key.n);
  policy_lookup_end(hint);
  policy_hint_of_thread = hint;
}

static int find_suspects(const struct link_writer *w, struct erasure_suspects *out) {
  struct link_entry entry;
  int rc = erasure_suspects_begin(w->erasures, out);
  for (dw_bytes rest = link_bytes_of(&w->next.entries); rc == DW_OK && out->total && link_entry_next(&rest, &entry);)
    rc = erasure_suspects_add(w->erasures, out, entry.key, entry.record);
  return rc;
}

/* Under overload a link is bulk work: it waits, and its changes stay at the source. */
int link_writer_submit(struct link_writer *w) {
  const enum write_priority priority = admission_priority(w->e, PRIORITY_BULK);
  if (w->count == WRITES_IN_FLIGHT || (priority && !engine_admits_bulk(w->e))) return DW_WOULD_BLOCK;
  struct write *write = &w->writes[(w->oldest + w->count) % WRITES_IN_FLIGHT];
  *write = (struct write){.writer = w, .batch = w->next, .place = w->place, .previous_sequence = w->place.sequence};
  int rc = find_suspects(w, &write->suspects);
  if (!is_long(write)) write->prefetched = prefetch_records(w);
  write->place.sequence = *w->last_sequence = greatest(*w->last_sequence, w->place.sequence) + 1;
  write->place.has_position = w->next.has_position;
  if (!w->holds_position) write->place.position = w->next.position;
  pthread_mutex_lock(&w->mu);
  w->references++;
  pthread_mutex_unlock(&w->mu);
  struct policy_lookup hint;
  hint_policy(w, &hint);
  write_source_of_thread = (struct write_source){
      &w->stream, priority, (uint32_t)least(write->batch.entries.len, (size_t)WRITE_MAX_BYTES), .has_waited = true};
  if (rc == DW_OK)
    rc = conditional_write_async(w->e, NULL, NULL, &(struct conditional_write){decide, write}, true, completed, write);
  write_source_of_thread = (struct write_source){0};
  policy_hint_of_thread = NULL;
  if (rc) {
    write->batch = (struct link_batch){0};
    prefetch_set_free(write->prefetched);
    erasure_suspects_free(&write->suspects);
    pthread_mutex_lock(&w->mu);
    w->references--;
    pthread_mutex_unlock(&w->mu);
    return rc;
  }
  w->place = write->place;
  w->next = (struct link_batch){.has_position = w->place.has_position, .position = w->next.position};
  w->count++;
  return DW_OK;
}

int link_writer_take_result(struct link_writer *w, struct link_batch *out, struct buf *wanted) {
  struct write *write = &w->writes[w->oldest];
  pthread_mutex_lock(&w->mu);
  const bool done = w->count && write->done;
  pthread_mutex_unlock(&w->mu);
  if (!done) return DW_WOULD_BLOCK;
  w->oldest = (w->oldest + 1) % WRITES_IN_FLIGHT;
  w->count--;
  if (write->rc && write->content.needs_copy) (void)link_bytes_keep(wanted, write->last_key); /* or it fails again */
  batch_free(&write->batch);
  *out = write->batch;
  out->may_compare_again &= write->lacks_deletes;
  out->is_partial = write->partly;
  return dw_fail_again(write->rc, &write->why);
}
