/* See link_source.h. */
#include "replication/links/link_source.h"

#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "engine/erasure/erasure.h"
#include "engine/erasure/links.h"
#include "engine/feed/commit_source.h"
#include "engine/format/features.h"
#include "replication/client/reply_scan.h"
#include "replication/links/link_compression.h"
#include "replication/links/link_digest.h"
#include "replication/links/link_pieces.h"
#include "replication/links/link_settings.h"
#include "replication/stream/rate_limit.h"
#include "wal/base/hash.h"
#include "wal/base/minmax.h"
#include "wal/base/service/clock.h"

#define MESSAGE_BYTES (128u << 10) /* a message ends with the commit or record that exceeds it */
#define SUMMARY_NS 20000000u       /* the least time between two reads of the progress */

enum stage {
  AWAITING_HELLO,
  WELCOMING,
  AWAITING_REQUEST,
  COMPARING, /* the digest of the range comes next */
  COPYING,   /* the records of the range come next */
  STREAMING,
  REFUSING,
  ENDED
};

struct link_source {
  dw_engine *e;
  link_admit_fn admit;
  void *admit_arg;
  enum stage stage;
  bool admitted;             /* it counts as an open feed, so the node retains its log */
  uint64_t epoch;            /* of this node when the puller was welcomed */
  struct buf hello_bytes;    /* `hello` and `prefixes` point into it */
  struct link_message hello; /* of the puller */
  uint64_t hello_ns;         /* when it arrived */
  struct link_prefixes prefixes;
  struct link_known known;
  enum merge_puller_state puller_state; /* from the last merge_note_puller */
  uint64_t noted_ns;
  struct dw_message disagreement; /* describes the one in `known` */
  struct buf compared_rules;      /* of this cluster, when that was found */
  dw_lsn first_lost_lsn;          /* as for merge_link_prefixes, if the prefixes are not linked yet */

  dw_snapshot *snapshot; /* while ranges are compared, or the wanted record is sent */
  struct buf request_bytes;
  struct link_message request;
  struct link_walk walk;
  struct merge_copy copy; /* of the collection of the walk's record */
  bool has_copied;        /* that copy has begun */
  bool sends_wanted;      /* the stream begins with the walk's record */

  struct commit_source log;
  struct erasure_filter *erasure_filter;
  struct merge_summary summary; /* its progress may be sent once the puller has the commits up to summary_lsn */
  dw_lsn summary_lsn;
  dw_lsn changed_lsn; /* of the last commit taken that may have changed the summary or the erasures */
  uint64_t skipped;   /* the hash of the summary's `skipped` when the puller was welcomed */
  uint64_t summary_ns;
  struct buf sent_progress;
  struct buf erasures; /* entries that wait, like the progress, until the puller has the commits up to summary_lsn */
  struct erasure_export export;
  dw_lsn purged_lsn; /* of this node, when check_purged last looked */
  bool summary_unsent;
  bool sent_end; /* the last message reported the end of the log */

  struct buf needs, commit_needs; /* of the commits that were left out since the last message, and of one commit */
  bool needs_follow;              /* they belong to the next message, and this one ends at the next field */
  dw_position before_needs;

  struct buf entries;
  struct link_compression compression;
  struct rate_limit limit;
  struct rate_share share;
  uint64_t sent_ns;
  bool caught_up; /* it has taken all commits that the last read of the log knew of */
  bool throttled; /* the bandwidth limit holds back the next message */
  bool at_end;    /* the last call reached the end of the log, so the next one waits */

  uint64_t refusal_flags;
  struct dw_message why;
};

int link_source_create(dw_engine *e, link_admit_fn admit, void *arg, struct link_source **out) {
  struct link_source *s = calloc(1, sizeof *s);
  if (!s) return dw_fail_nomem(sizeof *s);
  s->e = s->log.engine = e;
  s->admit = admit;
  s->admit_arg = arg;
  *out = s;
  return DW_OK;
}

static void end_comparison(struct link_source *s) {
  merge_copy_close(&s->copy);
  link_walk_end(&s->walk);
  dw_snapshot_destroy(s->snapshot);
  s->snapshot = NULL;
}

void link_source_destroy(struct link_source *s) {
  if (!s) return;
  end_comparison(s);
  log_reader_unwatch(s->e, &s->log.watch);
  log_reader_leave_archive(s->e, &s->log.watch);
  if (s->admitted) log_reader_unregister(s->e, &s->log.watch);
  commit_source_free(&s->log);
  erasure_filter_destroy(s->erasure_filter);
  merge_filter_destroy(s->known.at_start);
  merge_filter_destroy(s->known.sent);
  merge_disagreement_destroy(s->known.disagreement);
  buf_free(&s->compared_rules);
  merge_summary_free(&s->summary);
  link_compression_free(&s->compression);
  buf_free(&s->hello_bytes);
  buf_free(&s->request_bytes);
  buf_free(&s->sent_progress);
  buf_free(&s->erasures);
  buf_free(&s->entries);
  buf_free(&s->needs);
  buf_free(&s->commit_needs);
  free(s);
}

/* ---- who may pull ---------------------------------------------------------------------------------- */

/* Marks an error as one that does not go away by itself. */
static int permanent(struct link_source *s, int rc) {
  if (rc != DW_OK && rc != DW_NO_MEMORY) s->refusal_flags = LINK_PERMANENT;
  return rc;
}

static void refuse(struct link_source *s) {
  s->why = dw_error_keep();
  s->stage = REFUSING;
  end_comparison(s);
}

/* Only the primary serves links, because a follower that is cut off would look like a source without new commits. */
static int check_puller(struct link_source *s) {
  struct engine_positions now;
  engine_positions(s->e, &now);
  if (now.role != DW_PRIMARY || now.fenced || (s->epoch && s->epoch != now.epoch)) {
    s->refusal_flags = LINK_NOT_PRIMARY;
    return dw_fail(DW_READ_ONLY, "this node is not the primary of its cluster");
  }
  s->epoch = now.epoch;
  return s->admit ? permanent(s, s->admit(s->admit_arg, &s->hello, &s->prefixes)) : DW_OK;
}

struct enable_write {
  dw_lsn first_lost_lsn; /* as for merge_link_prefixes */
  size_t n;
  uint8_t prefixes[LINK_PREFIXES_BYTES];
};

static int decide_enable(void *arg, struct write_view *v, dw_batch *out) {
  const struct enable_write *w = arg;
  struct link_prefixes prefixes;
  (void)link_prefixes_decode((dw_bytes){w->prefixes, w->n}, &prefixes);
  return merge_link_prefixes(v, out, link_merge_prefixes(&prefixes), w->first_lost_lsn);
}

static void enable_done(void *arg, int rc, dw_lsn lsn) {
  (void)rc;
  (void)lsn;
  free(arg);
}

static int compare_rules(struct link_source *s, struct merge_disagreement **disagreement) {
  char puller[DW_CLUSTER_NAME_BYTES];
  reply_copy_printable(puller, sizeof puller, s->hello.name);
  return merge_rules_compare(s->summary.name, link_bytes_of(&s->summary.rules), puller, s->hello.rules, disagreement);
}

/* One connection always leaves out the same keys, so a new or changed disagreement ends it. */
static int check_rules(struct link_source *s) {
  const dw_bytes rules = link_bytes_of(&s->summary.rules);
  if (!(s->hello.flags & LINK_ACCEPTS_PART)) return permanent(s, compare_rules(s, NULL));
  if (s->known.disagreement)
    return link_bytes_equal(rules, link_bytes_of(&s->compared_rules))
               ? DW_OK
               : dw_fail(DW_STALE, "this cluster's merge rules have changed");
  if (s->stage != WELCOMING) return compare_rules(s, NULL);
  const int rc = compare_rules(s, &s->known.disagreement);
  if (!s->known.disagreement) return permanent(s, rc);
  dw_fail_prefix(rc, "only keys with matching rules still arrive");
  s->disagreement = dw_error_keep();
  return link_bytes_keep(&s->compared_rules, rules);
}

/* The source of a one-way link has no link of its own that would make it keep merge records. The puller tries again
 * until it does. A link that could not work links nothing. */
static int start_keeping_records(struct link_source *s) {
  const struct dw_message not_ready = dw_error_keep();
  if (s->hello.flags & LINK_HAS_POSITION && !merge_filter_knows(s->known.at_start, s->summary.name))
    return permanent(s, dw_fail(DW_DIVERGED,
                                "this node belongs to another cluster (%s) than the one that the link has pulled from; "
                                "if that is intended, run `dabbawal link replace`, or remove the link and add it again",
                                s->summary.name));
  int rc = permanent(s, merge_check_not_shard(s->e));
  if (rc == DW_OK) rc = permanent(s, compare_rules(s, NULL));
  if (rc || (rc = merge_check_existing_keys(s->e, link_merge_prefixes(&s->prefixes))))
    return rc == DW_INVALID ? permanent(s, rc) : rc;
  struct enable_write *w = malloc(sizeof *w);
  if (!w) return dw_fail_nomem(sizeof *w);
  w->first_lost_lsn = s->first_lost_lsn;
  w->n = s->hello.prefixes.size;
  memcpy(w->prefixes, s->hello.prefixes.data, w->n);
  rc = features_check(s->e, BLOCK_FEATURE_MULTI_PRIMARY);
  if (rc == DW_OK) rc = engine_format_ahead(s->e, false);
  if (rc == DW_OK)
    rc = conditional_write_async(s->e, NULL, NULL, &(struct conditional_write){decide_enable, w}, true, enable_done, w);
  if (rc == DW_OK) return dw_fail_again(DW_STALE, &not_ready);
  free(w);
  return rc;
}

static int queue_erasure(void *entries, dw_bytes record) {
  return link_entry_append(entries, &(struct link_entry){{&(uint8_t){LINK_ERASURE_KEY}, 1}, record});
}

/* Reads this cluster's state at a new snapshot, which the caller destroys, also after an error. */
static int read_summary(struct link_source *s, uint64_t now_ns, dw_snapshot **snapshot, dw_position *at) {
  int rc = log_position_snapshot(s->e, NULL, NULL, snapshot, at);
  if (rc == DW_OK) rc = merge_summary_read(s->e, *snapshot, link_merge_prefixes(&s->prefixes), &s->summary);
  if (rc) return rc == DW_NOT_FOUND ? start_keeping_records(s) : rc;
  if (!s->export.start_lsn) s->export.start_lsn = at->lsn;
  s->summary_lsn = at->lsn;
  s->summary_ns = now_ns;
  /* The progress and the erasures are valid only after all earlier records. */
  if ((rc = check_rules(s)) || s->known.disagreement) return rc;
  s->summary_unsent = !link_bytes_equal(link_bytes_of(&s->summary.progress), link_bytes_of(&s->sent_progress));
  return erasures_export(s->e, *snapshot, &s->export, queue_erasure, &s->erasures);
}

/* Returns DW_NOT_FOUND if this cluster has had deletes from a snapshot that the puller lacked when it connected. */
static int check_skipped(const struct link_source *s) {
  bool needed;
  const int rc = merge_filter_needs_snapshot(s->known.at_start, link_bytes_of(&s->summary.skipped), &needed);
  if (rc || !needed) return rc;
  return dw_fail(DW_NOT_FOUND, "this cluster has taken a snapshot with deletes that are not in its log, so the link "
                               "connects again to compare the keys");
}

/* Returns DW_NOT_FOUND if the commits after this LSN name keys whose erasure has purged this cluster's files. The
 * archive still has those commits, but a snapshot brings the same deletes without the names. */
static int check_purged(struct link_source *s, dw_lsn lsn) {
  bool purged;
  s->purged_lsn = erasures_purged_lsn(s->e);
  const int rc = erasures_purged_after(s->e, lsn, &purged);
  if (rc || !purged) return rc;
  return dw_fail(DW_NOT_FOUND,
                 "an erasure has purged the link's next commits, so it connects again to compare the keys");
}

static uint64_t skipped_hash(const struct link_source *s) {
  return s->summary.skipped.len ? hash64(s->summary.skipped.data, s->summary.skipped.len) : 0;
}

static int refresh_summary(struct link_source *s, uint64_t now_ns) {
  dw_snapshot *snapshot = NULL;
  dw_position at;
  const int rc = read_summary(s, now_ns, &snapshot, &at);
  dw_snapshot_destroy(snapshot);
  return rc || skipped_hash(s) == s->skipped ? rc : check_skipped(s);
}

/* ---- requests -------------------------------------------------------------------------------------- */

static int keep_request(struct buf *copy, const void *message, size_t n, struct link_message *m) {
  const int rc = link_bytes_keep(copy, (dw_bytes){message, n});
  return rc ? rc : link_message_decode(copy->data, n, m);
}

static int unexpected(void) {
  return dw_fail(DW_INVALID, "the puller sent a link message that is not valid at this point");
}

static uint64_t puller_cluster(const struct link_source *s) {
  return s->hello.origin.size == sizeof(struct merge_origin_bytes) ? get_u64(s->hello.origin.data) : 0;
}

static int take_hello(struct link_source *s, const void *message, size_t n, uint64_t now_ns) {
  const int rc = keep_request(&s->hello_bytes, message, n, &s->hello);
  if (rc) return rc;
  if (s->hello.type != LINK_HELLO || !link_prefixes_decode(s->hello.prefixes, &s->prefixes)) return unexpected();
  rate_limit_set(&s->limit, s->hello.bytes_per_s, now_ns);
  s->stage = WELCOMING;
  s->hello_ns = now_ns;
  s->known.origin = s->hello.origin;
  s->export = (struct erasure_export){.puller = puller_cluster(s),
                                      .progress = s->hello.progress,
                                      .prefixes = link_merge_prefixes(&s->prefixes),
                                      .older_release = !(s->hello.flags & LINK_CHECKS_ERASURES),
                                      .start_lsn = s->hello.position.lsn};
  return merge_filter_create(s->hello.origin, s->hello.progress, &s->known.at_start);
}

static int take_request(struct link_source *s, const void *message, size_t n) {
  const int rc = keep_request(&s->request_bytes, message, n, &s->request);
  if (rc) return rc;
  if (s->request.type != LINK_STREAM && (s->request.type != LINK_COMPARE || !s->snapshot)) return unexpected();
  s->stage = s->request.type == LINK_STREAM ? STREAMING : COMPARING;
  if (s->stage == STREAMING && !s->sends_wanted) end_comparison(s);
  return DW_OK;
}

void link_source_request(struct link_source *s, const void *message, size_t n, uint64_t now_ns) {
  if (s->stage >= REFUSING) return;
  const int rc = s->stage == AWAITING_HELLO     ? take_hello(s, message, n, now_ns)
                 : s->stage == AWAITING_REQUEST ? take_request(s, message, n)
                                                : unexpected();
  if (permanent(s, rc)) refuse(s);
}

/* ---- the start ------------------------------------------------------------------------------------- */

/* Returns DW_NOT_FOUND if the puller needs a snapshot. Commits that this cluster has lost are no reason for one: the
 * puller keeps them, and they come back on the link in the other direction. */
static int resume(struct link_source *s) {
  if (!(s->hello.flags & LINK_HAS_POSITION)) return DW_NOT_FOUND;
  /* The log from before a relinking has records that this cluster has deleted, and the puller would not return them.
   * check_skipped misses that if the puller has heard of the relinking from another cluster. */
  bool is_too_old;
  int rc = merge_skipped_after(s->e, link_bytes_of(&s->summary.skipped), s->hello.position.lsn, &is_too_old);
  if (rc || is_too_old) return rc ? rc : DW_NOT_FOUND;
  if ((rc = check_skipped(s)) || (rc = check_purged(s, s->hello.position.lsn))) return rc;
  s->log.at = s->hello.position;
  rc = commit_source_read(&s->log);
  if (rc == DW_DIVERGED && s->log.dropped.exact) {
    s->log.at = s->log.dropped.resume;
    rc = commit_source_read(&s->log);
  }
  if (rc == DW_TIMEOUT) rc = log_position_check(s->e, &s->log.at, &s->log.dropped, NULL);
  return rc == DW_OK || rc == DW_NO_MEMORY || rc == DW_CLOSED ? rc : DW_NOT_FOUND;
}

/* Lists this cluster's own links from the puller. They tell which of the puller's erasures cover the values here. */
static int write_history(struct link_source *s, struct buf *out) {
  struct link_place place;
  struct link_prefixes prefixes;
  uint8_t room[LINK_PREFIXES_BYTES];
  size_t count = 0;
  dw_link *links = malloc(DW_MAX_LINKS * sizeof *links);
  if (!links) return dw_fail_nomem(DW_MAX_LINKS * sizeof *links);
  int rc = link_settings_list(s->e, NULL, links, DW_MAX_LINKS, &count);
  for (size_t i = 0; rc == DW_OK && i < least(count, (size_t)DW_MAX_LINKS); i++) {
    rc = link_place_find(s->e, links[i].name, &place);
    if (rc || !place.age.since_ms || get_u64(place.origin.cluster) != puller_cluster(s)) continue;
    (void)link_prefixes_decode(link_settings_prefixes(&links[i], room), &prefixes);
    rc = erasure_history_add(out, link_bytes_of(&s->summary.progress), link_merge_prefixes(&prefixes),
                             place.age.since_ms);
  }
  free(links);
  return rc;
}

/* The puller's position shows a loss only until the link has continued. Its progress also shows it later, and after the
 * link was removed and added again, but does not show where the histories diverged. */
static int find_lost_commits(struct link_source *s) {
  dw_dropped dropped = {.first = 1};
  bool *found = &s->export.has_lost_commits;
  *found = log_position_check(s->e, &s->hello.position, &dropped, NULL) == DW_DIVERGED;
  const int rc = *found ? DW_OK : merge_filter_has_lost_writes(s->e, s->known.at_start, found);
  s->first_lost_lsn = *found || s->hello.position.lsn ? dropped.first : 0;
  return rc;
}

static bool has_lost_writes(const struct link_source *s) {
  return merge_progress_shows_loss(link_bytes_of(&s->summary.progress), s->summary.incarnation, s->hello.progress);
}

static void note_puller(struct link_source *s, uint64_t now_ns) {
  s->noted_ns = now_ns;
  s->puller_state = merge_note_puller(s->e, s->known.at_start, link_merge_prefixes(&s->prefixes),
                                      s->hello.flags & LINK_AWAITS_OTHERS || has_lost_writes(s));
}

/* This cluster may get the puller's writes from others. A puller that has refused this incarnation does not stream. */
static int note_puller_again(struct link_source *s, uint64_t now_ns) {
  if (s->puller_state == MERGE_PULLER_NOTED || now_ns < s->noted_ns + LINK_HEARTBEAT_NS) return DW_OK;
  note_puller(s, now_ns);
  if (s->puller_state != MERGE_PULLER_KNOWS_ANOTHER || s->stage != STREAMING || !s->sent_end) return DW_OK;
  return dw_fail(DW_STALE, "the link connects again to confirm that it has accepted this cluster as the replacement");
}

/* Returns what WELCOME says about the incarnations of the two clusters. */
static uint64_t incarnation_flags(const struct link_source *s) {
  const struct merge_summary *own = &s->summary;
  const dw_bytes prefix = link_merge_prefixes(&s->prefixes).at[0];
  bool is_replaced; /* without memory it stays false, and the progress tells the puller later */
  (void)merge_find_replacement(link_bytes_of(&own->progress), puller_cluster(s), s->hello.incarnation, prefix,
                               &is_replaced);
  return (own->has_restored_rights ? LINK_RESTORED_RIGHTS : 0u) | (own->has_rights ? LINK_HAS_RIGHTS : 0u) |
         (own->has_keys_of_lost_link ? LINK_KEYS_OF_LOST_LINK : 0u) | (is_replaced ? LINK_PULLER_REPLACED : 0u) |
         (merge_may_be_twin(s->e, s->known.at_start, get_u64(own->origin.data), prefix) ? LINK_MAY_BE_TWIN : 0u);
}

static void warn_of_lost_writes(const struct link_source *s) {
  char puller[DW_CLUSTER_NAME_BYTES];
  if (!has_lost_writes(s)) return;
  reply_copy_printable(puller, sizeof puller, s->hello.name);
  engine_log(s->e, DW_LOG_WARN,
             "the cluster %s has pulled writes that this cluster has lost. They return over a link from it; add one if "
             "there is none",
             puller);
}

/* Returns DW_NOT_FOUND if the record was dropped. Only a snapshot can then tell the puller what became of the key. */
static int find_wanted(struct link_source *s) {
  struct link_entry entry;
  int rc = link_walk_seek(&s->walk, s->snapshot, &s->prefixes, s->hello.wanted);
  if (rc == DW_OK) rc = link_walk_peek(&s->walk, (dw_bytes){0}, &entry);
  s->sends_wanted = rc == DW_OK && link_bytes_equal(entry.key, s->hello.wanted);
  return rc || s->sends_wanted ? rc : DW_NOT_FOUND;
}

static int welcome(struct link_source *s, uint64_t now_ns, struct link_message *m) {
  struct engine_identity self;
  dw_position now;
  engine_identity(s->e, &self);
  if (hash128_eq(&self.cluster_id, &s->hello.cluster))
    return permanent(s,
                     dw_fail(DW_INVALID, "this node belongs to the cluster that pulls, or to a copy of it; remove the "
                                         "link and add one to another cluster"));
  log_reader_register(s->e, &s->log.watch, s->hello.position.lsn);
  s->admitted = true;
  int rc = find_lost_commits(s);
  if (rc == DW_OK) rc = erasure_filter_create(s->e, &s->erasure_filter);
  if (rc == DW_OK) rc = read_summary(s, now_ns, &s->snapshot, &now);
  if (rc == DW_OK) rc = write_history(s, &s->entries);
  if (rc || ((rc = resume(s)) && rc != DW_NOT_FOUND)) return rc;
  if (rc == DW_OK && s->hello.wanted.size && (rc = find_wanted(s)) && rc != DW_NOT_FOUND) return rc;
  if (rc && s->known.disagreement && !(s->hello.flags & LINK_COMPARES_PART))
    return permanent(s, compare_rules(s, NULL));
  note_puller(s, now_ns);
  warn_of_lost_writes(s);
  *m = (struct link_message){.type = LINK_WELCOME,
                             .disagreement = {s->disagreement.text, strlen(s->disagreement.text)},
                             .flags = (s->export.has_lost_commits ? LINK_LOST_COMMITS : 0u) | incarnation_flags(s),
                             .incarnation = s->summary.incarnation,
                             .cluster = self.cluster_id,
                             .name = {s->summary.name, strlen(s->summary.name)},
                             .origin = link_bytes_of(&s->summary.origin),
                             .history = link_bytes_of(&s->entries)};
  if (rc == DW_OK) {
    if (!s->sends_wanted) end_comparison(s);
    m->flags |= LINK_HAS_POSITION;
  } else {
    log_batch_clear(&s->log.batch);
    s->log.at = now;
    m->progress = link_bytes_of(&s->summary.progress);
  }
  m->position = s->log.at;
  s->skipped = skipped_hash(s);
  s->stage = AWAITING_REQUEST;
  return DW_OK;
}

/* ---- snapshots ------------------------------------------------------------------------------------- */

static int start_walk(struct link_source *s) {
  return link_walk_seek(&s->walk, s->snapshot, &s->prefixes, s->request.from);
}

/* A range that has more records than the puller's can have differs, so the rest of it is not read. */
static int compare_range(struct link_source *s, struct link_message *m) {
  struct hash128 digest = {0};
  struct link_entry entry;
  int rc = start_walk(s);
  for (size_t n = 0; rc == DW_OK && n <= LINK_RANGE_RECORDS; n++) {
    if ((rc = link_walk_peek(&s->walk, s->request.to, &entry))) break;
    link_digest_add(&digest, &entry);
    link_walk_next(&s->walk);
  }
  if (rc && rc != DW_NOT_FOUND) return rc;
  if (rc == DW_OK || !hash128_eq(&digest, &s->request.digest)) {
    s->stage = COPYING;
    return start_walk(s);
  }
  *m = (struct link_message){.type = LINK_RECORDS, .flags = LINK_SAME | LINK_LAST, .to = s->request.to};
  s->stage = AWAITING_REQUEST;
  return DW_OK;
}

/* Opens a copy if the walk's record has a large collection that the puller lacks. */
static int open_copy(struct link_source *s, const struct link_entry *entry) {
  struct slice key;
  if (s->has_copied || !(s->hello.flags & LINK_TAKES_PIECES) || !merge_record_has_collection(entry->record))
    return DW_OK;
  s->has_copied =
      link_bytes_equal(entry->key, s->hello.wanted) || (link_record_matches(&s->prefixes, entry->key, &key) &&
                                                        merge_filter_needs(s->known.at_start, key, entry->record));
  return s->has_copied ? merge_copy_open(&s->copy, s->snapshot, entry->key, entry->record) : DW_OK;
}

static bool is_held_back(const struct link_source *s, const struct link_entry *entry) {
  struct slice key;
  return s->known.disagreement && link_record_matches(&s->prefixes, entry->key, &key) &&
         merge_disagreement_covers(s->known.disagreement, key);
}

/* A message ends before a copy, even if it is empty, and each piece has a message of its own. So nothing comes between
 * the pieces and their record. */
static int copy_range(struct link_source *s, size_t bytes, struct link_message *m) {
  struct link_entry entry;
  const bool has_piece = s->copy.is_open;
  int rc = has_piece ? merge_copy_next(&s->copy, bytes, link_piece_append, &s->entries) : DW_OK;
  if (rc) return rc;
  size_t held = 0;
  while ((rc = link_walk_peek(&s->walk, s->request.to, &entry)) == DW_OK && s->entries.len < bytes && !has_piece) {
    if (is_held_back(s, &entry)) {
      if (++held > LINK_RANGE_RECORDS) break;
      link_walk_next(&s->walk);
      continue;
    }
    if ((rc = open_copy(s, &entry))) return rc;
    if (s->copy.is_open) break;
    if ((rc = link_entry_append(&s->entries, &entry))) return rc;
    s->has_copied = false;
    link_walk_next(&s->walk);
  }
  if (rc && rc != DW_NOT_FOUND) return rc;
  *m = (struct link_message){.type = LINK_RECORDS,
                             .flags = rc ? LINK_LAST : 0,
                             .to = rc ? s->request.to : entry.key,
                             .entries = link_bytes_of(&s->entries)};
  if (rc) s->stage = AWAITING_REQUEST;
  return DW_OK;
}

/* ---- commits --------------------------------------------------------------------------------------- */

/* A new summary needs a snapshot, which sorts the write buffer. Writes to keys that are not linked must not cause that.
 */
static bool changes_summary(const struct wal_commit *c) {
  struct wal_op op;
  for (size_t at = 0; at < c->body_bytes && body_next_op(c->body, c->body_bytes, &at, &op) == DW_OK;)
    if (op.key[0] == NS_MERGE_RULES || op.key[0] == NS_PEER_MARKS || op.key[0] == NS_ERASURES) return true;
  return false;
}

/* Removes the entries of the last commit if the puller has a direct link for them. The writes that it then needs must
 * not hold up the commits before, or two links could wait for each other. */
static int leave_out_if_direct(struct link_source *s, size_t from, const dw_position *before) {
  if (s->entries.len == from || !s->hello.direct.size) return DW_OK;
  const int rc = link_bytes_keep(&s->commit_needs, from ? (dw_bytes){0} : link_bytes_of(&s->needs));
  if (rc ||
      !link_records_come_directly(&s->log.commit, (dw_bytes){s->entries.data + from, s->entries.len - from}, &s->known,
                                  link_bytes_of(&s->summary.origin), s->hello.direct, &s->commit_needs))
    return rc;
  s->entries.len = from;
  s->needs_follow = from != 0;
  s->before_needs = *before;
  return from ? DW_OK : link_bytes_keep(&s->needs, link_bytes_of(&s->commit_needs));
}

/* Takes whole commits from at most one batch of the log. */
static int take_commits(struct link_source *s, size_t bytes, uint64_t now_ns) {
  bool rules_changed = false;
  int rc = s->purged_lsn == erasures_purged_lsn(s->e) ? DW_OK : check_purged(s, s->log.at.lsn);
  if (rc) return rc;
  if ((rc = commit_source_next(&s->log)) == DW_NOT_FOUND) {
    const bool outdated = !s->summary_unsent && s->summary_lsn < s->changed_lsn && now_ns - s->summary_ns >= SUMMARY_NS;
    if (outdated && (rc = refresh_summary(s, now_ns))) return rc;
    rc = commit_source_read(&s->log);
    s->caught_up = rc == DW_TIMEOUT;
    if (rc) return s->caught_up ? DW_OK : rc;
    rc = commit_source_next(&s->log);
  }
  for (dw_position before = s->log.at; rc == DW_OK; before = s->log.at, rc = commit_source_next(&s->log)) {
    const size_t from = s->entries.len;
    if (changes_summary(&s->log.commit)) s->changed_lsn = s->log.at.lsn;
    rc = link_records_of_commit(&s->log.commit, s->log.at.lsn, s->log.batch.tag, &s->prefixes, &s->known,
                                s->erasure_filter, &s->entries, &rules_changed);
    if (rc == DW_OK) rc = leave_out_if_direct(s, from, &before);
    if (rc == DW_OK && s->hello.flags & LINK_TAKES_PIECES)
      rc = link_pieces_add(s->e, &s->log.commit, s->log.batch.tag, &s->entries, from);
    if (rc || s->entries.len >= bytes || s->needs_follow) break;
  }
  if (rc && rc != DW_NOT_FOUND) return rc;
  erasure_filter_extend_position(s->erasure_filter, &s->log.at);
  s->caught_up = s->log.at.lsn >= s->log.watch.seen.lsn;
  return rules_changed ? refresh_summary(s, now_ns) : DW_OK;
}

/* The record is newer than the position, so the commits that follow change nothing until they reach it. */
static int send_wanted(struct link_source *s, size_t bytes, uint64_t now_ns, struct link_message *m) {
  struct link_entry entry;
  int rc = link_walk_peek(&s->walk, (dw_bytes){0}, &entry);
  if (rc || (rc = open_copy(s, &entry))) return rc;
  s->sends_wanted = s->copy.is_open;
  rc = s->sends_wanted ? merge_copy_next(&s->copy, bytes, link_piece_append, &s->entries)
                       : link_entry_append(&s->entries, &entry);
  if (!s->sends_wanted) end_comparison(s);
  *m = (struct link_message){.type = LINK_CHANGES,
                             .position = s->log.at,
                             .end_lsn = greatest(s->summary_lsn, s->log.at.lsn + 1),
                             .clock_ms = now_ns / 1000000u,
                             .entries = link_bytes_of(&s->entries)};
  return rc;
}

static int put_needs_first(struct link_source *s) {
  struct buf first = {0};
  int rc = link_entry_append(&first, &(struct link_entry){{&(uint8_t){LINK_NEEDS_KEY}, 1}, link_bytes_of(&s->needs)});
  if (rc == DW_OK) rc = buf_splice(&s->entries, 0, 0, &(struct slice){first.data, first.len}, 1);
  buf_free(&first);
  s->needs.len = 0;
  return rc;
}

static int stream(struct link_source *s, size_t bytes, uint64_t now_ns, struct link_message *m) {
  if (s->sends_wanted) return send_wanted(s, bytes, now_ns, m);
  const bool heartbeat = now_ns - s->sent_ns >= LINK_HEARTBEAT_NS;
  int rc = take_commits(s, bytes, now_ns);
  if (rc == DW_OK && s->needs.len) rc = put_needs_first(s);
  if (rc == DW_OK && s->needs_follow) rc = link_bytes_keep(&s->needs, link_bytes_of(&s->commit_needs));
  if (rc) return rc;
  const dw_position at = s->needs_follow ? s->before_needs : s->log.at;
  s->caught_up &= !s->needs_follow;
  s->needs_follow = false;
  if (s->erasures.len && at.lsn >= s->summary_lsn) {
    if ((rc = buf_append(&s->entries, s->erasures.data, s->erasures.len))) return rc;
    buf_free(&s->erasures);
  }
  const bool has_progress = s->summary_unsent && at.lsn >= s->summary_lsn;
  if (!s->entries.len && !has_progress && !heartbeat && s->sent_end == s->caught_up) return DW_OK;
  *m = (struct link_message){.type = LINK_CHANGES,
                             .position = at,
                             .end_lsn = greatest(s->log.watch.seen.lsn, s->log.at.lsn),
                             .clock_ms = now_ns / 1000000u,
                             .entries = link_bytes_of(&s->entries)};
  s->sent_end = s->caught_up;
  if (!has_progress) return DW_OK;
  m->progress = link_bytes_of(&s->summary.progress);
  s->summary_unsent = false;
  merge_filter_destroy(s->known.sent);
  s->known.sent = NULL;
  rc = merge_filter_create(s->hello.origin, m->progress, &s->known.sent);
  return rc ? rc : link_bytes_keep(&s->sent_progress, m->progress);
}

/* ---- answering ------------------------------------------------------------------------------------- */

/* Leaves m->type 0 if there is nothing to send. The permission is checked again at the end, because the puller may
 * have lost it just before a commit that has now been read. */
static int answer(struct link_source *s, size_t bytes, uint64_t now_ns, struct link_message *m) {
  int rc = check_puller(s);
  if (rc || (rc = note_puller_again(s, now_ns))) return rc;
  if (s->entries.cap > 4 * MESSAGE_BYTES) buf_free(&s->entries);
  s->entries.len = 0;
  if (s->stage == WELCOMING) return welcome(s, now_ns, m);
  if (s->stage == COMPARING) return compare_range(s, m);
  rc = s->stage == COPYING ? copy_range(s, bytes, m) : stream(s, bytes, now_ns, m);
  return rc || !m->entries.size ? rc : check_puller(s);
}

/* A puller sends its clock only once, and connects again if that jumps. */
static void note_puller_time(const struct link_source *s, uint64_t now_ns) {
  const uint64_t sent_ms = s->hello.time.own_ms;
  merge_note_puller_time(s->e, puller_cluster(s), sent_ms ? sent_ms + (now_ns - s->hello_ns) / NS_PER_MS : 0);
}

int link_source_next(struct link_source *s, uint64_t now_ns, struct buf *out) {
  struct link_message m = {0};
  out->len = 0;
  if (s->stage == ENDED) return dw_fail_again(DW_CLOSED, &s->why);
  if (s->stage == AWAITING_HELLO || s->stage == AWAITING_REQUEST) return DW_NOT_FOUND;
  const size_t allowance = least(rate_limit_allowance(&s->limit, &s->share, now_ns), (size_t)MESSAGE_BYTES);
  const bool rests = s->at_end && now_ns - s->sent_ns < LINK_HEARTBEAT_NS;
  s->throttled = !allowance;
  s->at_end = false;
  if (rests) return DW_TIMEOUT;
  struct linked_time time = merge_time(s->e, env_wall_ms(engine_env(s->e))); /* as of now_ns */
  time.own_ms = merge_own_ms(s->e);
  if (s->stage != REFUSING && allowance && answer(s, allowance, now_ns, &m)) refuse(s);
  if (s->stage == REFUSING) {
    m = (struct link_message){
        .type = LINK_REFUSAL, .flags = s->refusal_flags, .text = {s->why.text, strlen(s->why.text)}};
    s->stage = ENDED;
  }
  if (!m.type && now_ns - s->sent_ns >= LINK_HEARTBEAT_NS) m.type = LINK_ALIVE;
  s->at_end = s->stage == STREAMING && allowance && s->caught_up;
  if (!m.type) return s->throttled ? DW_TIMEOUT : DW_OK;
  if (s->stage != ENDED && s->stage != WELCOMING) note_puller_time(s, now_ns);
  m.time = time;
  m.latest_token_ms = merge_latest_token_ms(s->e);
  const int rc = link_message_encode(&m, out);
  if (rc == DW_OK && m.entries.size && s->hello.flags & LINK_DECOMPRESSES && engine_options(s->e)->zstd_level)
    link_compress(&s->compression, out);
  if (m.type != LINK_ALIVE) rate_limit_charge(&s->limit, &s->share, out->len, now_ns);
  s->sent_ns = now_ns;
  return rc;
}

uint64_t link_source_due_ns(const struct link_source *s) {
  const uint64_t heartbeat_ns = s->sent_ns + LINK_HEARTBEAT_NS;
  if (s->throttled) return least(heartbeat_ns, rate_limit_due(&s->limit, &s->share));
  return s->summary_lsn < s->changed_lsn ? least(heartbeat_ns, s->summary_ns + SUMMARY_NS) : heartbeat_ns;
}

bool link_source_watch(struct link_source *s, void (*wake)(void *), void *arg) {
  return s->throttled || log_reader_watch(s->e, &s->log.watch, wake, arg);
}

void link_source_unwatch(struct link_source *s) {
  log_reader_unwatch(s->e, &s->log.watch);
}
