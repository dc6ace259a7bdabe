/* See link_puller.h. */
#include "replication/links/link_puller.h"

#include <stdio.h>
#include <stdlib.h>

#include "engine/residency/residency.h"
#include "replication/client/reply_scan.h"
#include "replication/links/link_compression.h"
#include "replication/links/link_snapshot.h"
#include "replication/links/link_source.h"
#include "replication/links/link_writer.h"
#include "wal/base/minmax.h"
#include "wal/base/service/clock.h"

#define CHECK_NS (100 * NS_PER_MS)       /* between checks of the role, the settings and the rules */
#define QUIET_WRITE_NS (100 * NS_PER_MS) /* the least time between writes that have no changes */
/* A position alone is stored only after this many commits of the source. Storing it is a commit too, so two idle
 * clusters would otherwise never stop writing. */
#define QUIET_COMMITS 16u
#define BEHIND_MS 100u
#define NEEDS_WAIT_NS (500 * NS_PER_MS) /* for a direct link */
#define NEEDS_POLL_NS (2 * NS_PER_MS)
#define RELAY_NS (30000 * NS_PER_MS)
#define YIELD_PERIOD_NS (500 * NS_PER_MS)
/* The source knows this cluster's clock only from HELLO. These say when that is too imprecise. */
#define HELLO_CLOCK_ERROR_MS (LINKED_CLOCK_MAX_OFFSET_MS / 2)
#define HELLO_AGAIN_NS (NS_PER_MS * 24 * 3600 * 1000)
#define LATE_HELLO_AGAIN_NS (10000 * NS_PER_MS)

struct link_puller {
  struct link_puller_options opt;
  enum { GREETING, AWAITING_WELCOME, COMPARING, STARTING_STREAM, STREAMING } stage;
  dw_link link;
  struct link_place place; /* as it was stored at the start */
  uint8_t prefix_room[LINK_PREFIXES_BYTES];
  dw_bytes prefix_bytes;
  struct link_prefixes prefixes;
  uint64_t epoch, source_cluster, source_incarnation;
  dw_snapshot *local; /* until the stream begins */
  struct merge_summary summary;
  struct buf residency;       /* the rules that HELLO carries */
  uint64_t residency_changes; /* when they were copied */

  struct link_snapshot snapshot;
  dw_position snapshot_position;
  struct buf snapshot_progress;
  struct link_writer *writer;
  struct link_compression compression;
  bool must_write;    /* even without changes */
  dw_lsn written_lsn; /* the position of the newest write */
  uint64_t written_ns, checked_ns;

  struct merge_origin_bytes source_origin;
  struct buf direct; /* as in HELLO */
  uint64_t started_ns;
  struct buf waiting; /* a message whose needs have not arrived, or empty */
  uint64_t waiting_since_ns;

  bool has_clock;
  int64_t clock_offset_ms; /* from the source's clock to the earliest arrival of a message here */
  uint64_t clock_ns;       /* up to when the offset allows for drift */
  uint64_t hello_ns, hello_wall_ms;
  uint64_t hello_lead_ms;  /* how far the time in HELLO was ahead of the wall clock */
  uint64_t hello_again_ns; /* when the source needs a new HELLO */
  bool has_progress;       /* the source has sent one */
  bool only_pulls;         /* the source gets no progress from this cluster, so it needs HELLO for its recovery */
};

/* ---- lag and priority ------------------------------------------------------------------------------ */

uint64_t link_report_lag_ms(const struct link_report *r, uint64_t now_ns) {
  const uint64_t age_ns = now_ns - least(r->current_ns, now_ns);
  const bool has_all = r->state == DW_LINK_STREAMING && r->merged_lsn >= r->end_lsn;
  return has_all && age_ns < 2 * LINK_HEARTBEAT_NS ? 0 : age_ns / NS_PER_MS;
}

bool link_report_is_behind(const struct link_report *r, uint64_t now_ns) {
  if (r->state == DW_LINK_SNAPSHOT) return true;
  return (r->state == DW_LINK_CATCHING_UP || r->state == DW_LINK_STREAMING) &&
         link_report_lag_ms(r, now_ns) > BEHIND_MS;
}

uint64_t link_yield_until_ns(dw_link_priority priority, unsigned behind, uint64_t now_ns) {
  const unsigned higher =
      (priority != DW_LINK_HIGH ? 1u << DW_LINK_HIGH : 0) | (priority == DW_LINK_LOW ? 1u << DW_LINK_NORMAL : 0);
  const uint64_t phase_ns = now_ns % YIELD_PERIOD_NS;
  return behind & higher && phase_ns >= YIELD_PERIOD_NS / 10 ? now_ns - phase_ns + YIELD_PERIOD_NS : 0;
}

/* Returns when a message would have arrived if it had not waited in a buffer. The clocks may drift apart by 1 ms in
 * 2 s. */
static uint64_t earliest_arrival_ns(struct link_puller *p, uint64_t clock_ms, uint64_t now_ns) {
  const int64_t offset_ms = (int64_t)(now_ns / NS_PER_MS) - (int64_t)(clock_ms & (UINT64_MAX >> 16));
  if (now_ns - p->clock_ns >= 2000 * NS_PER_MS) {
    p->clock_offset_ms++;
    p->clock_ns = now_ns;
  }
  if (!p->has_clock || offset_ms < p->clock_offset_ms) p->clock_offset_ms = offset_ms;
  p->has_clock = true;
  return now_ns - least((uint64_t)(offset_ms - p->clock_offset_ms), now_ns / NS_PER_MS) * NS_PER_MS;
}

/* ---- the start ------------------------------------------------------------------------------------- */

static int check_role(struct link_puller *p) {
  struct engine_positions now;
  engine_positions(p->opt.engine, &now);
  if (now.role != DW_PRIMARY || now.fenced || (p->epoch && p->epoch != now.epoch))
    return dw_fail(DW_READ_ONLY, "this node is no longer the primary");
  p->epoch = now.epoch;
  return DW_OK;
}

static int read_summary(struct link_puller *p, dw_snapshot *snapshot, struct merge_summary *summary) {
  const int rc = merge_summary_read(p->opt.engine, snapshot, link_merge_prefixes(&p->prefixes), summary);
  return rc == DW_NOT_FOUND ? DW_STALE : rc;
}

static int prepare(struct link_puller *p, const char *name) {
  int rc = check_role(p);
  if (rc || (rc = link_settings_find(p->opt.engine, name, &p->link, &p->place))) return rc;
  if (p->link.paused) return dw_fail(DW_STALE, "the link is paused");
  struct env *env = engine_env(p->opt.engine);
  /* The other clusters have stopped keeping tombstones for a cluster that was away for so long. */
  if (env_wall_ms(env) > p->place.stored_ms + DW_MAX_ABSENCE_MS) p->place.has_position = false;
  p->prefix_bytes = link_settings_prefixes(&p->link, p->prefix_room);
  (void)link_prefixes_decode(p->prefix_bytes, &p->prefixes);
  rc = dw_snapshot_create(p->opt.engine, NULL, &p->local);
  if (rc == DW_OK) rc = read_summary(p, p->local, &p->summary);
  return rc ? rc : check_role(p); /* the summary must belong to the epoch */
}

int link_puller_create(const struct link_puller_options *opt, struct link_puller **out) {
  struct link_puller *p = calloc(1, sizeof *p);
  if (!p) return dw_fail_nomem(sizeof *p);
  p->opt = *opt;
  p->started_ns = env_mono_ns(engine_env(opt->engine));
  const int rc = prepare(p, opt->name);
  if (rc)
    link_puller_destroy(p);
  else
    *out = p;
  return rc;
}

static void end_comparison(struct link_puller *p) {
  link_snapshot_free(&p->snapshot);
  buf_free(&p->snapshot_progress);
  dw_snapshot_destroy(p->local);
  p->local = NULL;
}

void link_puller_destroy(struct link_puller *p) {
  if (!p) return;
  end_comparison(p);
  link_writer_destroy(p->writer);
  link_compression_free(&p->compression);
  buf_free(&p->residency);
  buf_free(&p->direct);
  buf_free(&p->waiting);
  merge_summary_free(&p->summary);
  free(p);
}

/* ---- requests -------------------------------------------------------------------------------------- */

static int find_direct(struct link_puller *p, uint64_t now_ns, struct buf *direct) {
  if (!p->opt.mesh || now_ns < p->opt.memory->relay_until_ns) return DW_OK;
  return link_mesh_direct(p->opt.mesh, p->opt.report, p->epoch, &p->prefixes, now_ns, direct);
}

static uint64_t lead_ms(const struct link_puller *p, uint64_t wall_ms) {
  return greatest(merge_own_ms(p->opt.engine), wall_ms) - wall_ms;
}

static struct link_message hello(struct link_puller *p) {
  struct engine_identity self;
  engine_identity(p->opt.engine, &self);
  p->hello_ns = env_mono_ns(engine_env(p->opt.engine));
  p->hello_wall_ms = env_wall_ms(engine_env(p->opt.engine));
  p->hello_lead_ms = lead_ms(p, p->hello_wall_ms);
  const bool is_new = !get_u64(p->place.origin.cluster); /* such a link merges nothing until the rules agree */
  return (struct link_message){.type = LINK_HELLO,
                               .version = LINK_PROTOCOL,
                               .flags = LINK_CHECKS_ERASURES | LINK_DECOMPRESSES | LINK_ACCEPTS_PART |
                                        LINK_TAKES_PIECES | (is_new ? 0 : LINK_COMPARES_PART) |
                                        (p->place.has_position ? LINK_HAS_POSITION : 0) |
                                        (p->summary.awaits_others ? LINK_AWAITS_OTHERS : 0),
                               .cluster = self.cluster_id,
                               .name = {p->summary.name, strlen(p->summary.name)},
                               .origin = link_bytes_of(&p->summary.origin),
                               .prefixes = p->prefix_bytes,
                               .rules = link_bytes_of(&p->summary.rules),
                               .residency = link_bytes_of(&p->residency),
                               .progress = link_bytes_of(&p->summary.progress),
                               .position = p->place.position,
                               .wanted = link_bytes_of(&p->opt.memory->wanted),
                               .direct = link_bytes_of(&p->direct),
                               .time = {.own_ms = merge_own_ms(p->opt.engine)},
                               .incarnation = p->summary.incarnation,
                               .bytes_per_s = p->link.bytes_per_s};
}

int link_puller_request(struct link_puller *p, struct buf *out) {
  struct link_message m = {.type = LINK_STREAM};
  int rc = DW_OK;
  out->len = 0;
  if (p->stage == GREETING) {
    p->residency_changes = engine_residency(p->opt.engine)->changes;
    rc = residency_copy(p->opt.engine, true, &p->residency);
    if (rc == DW_OK) rc = find_direct(p, p->started_ns, &p->direct);
    m = hello(p);
    p->stage = AWAITING_WELCOME;
  } else if (p->stage == STARTING_STREAM) {
    p->stage = STREAMING;
  } else {
    rc = p->stage == COMPARING ? link_snapshot_ask(&p->snapshot, &m) : DW_NOT_FOUND;
  }
  return rc ? rc : link_message_encode(&m, out);
}

/* ---- messages -------------------------------------------------------------------------------------- */

static int stop(struct link_puller *p, int rc) {
  p->opt.report->state = DW_LINK_STOPPED;
  return rc;
}

static int take_refusal(struct link_puller *p, const struct link_message *m) {
  char text[DW_LINK_ERROR_BYTES];
  reply_copy_printable(text, sizeof text, m->text);
  const int rc = dw_fail(m->flags & LINK_NOT_PRIMARY ? DW_READ_ONLY : DW_STALE, "the remote node answered: %s", text);
  return m->flags & LINK_PERMANENT ? stop(p, DW_INVALID) : rc;
}

static void begin_stream(struct link_puller *p, const dw_position *position) {
  struct link_batch *batch = link_writer_batch(p->writer);
  end_comparison(p);
  batch->has_position = true;
  batch->position = *position;
  p->stage = STARTING_STREAM;
  p->opt.report->state = DW_LINK_CATCHING_UP;
}

static void note_time(struct link_puller *p, const struct link_message *m, uint64_t delay_ms) {
  struct linked_time time = m->time;
  const uint64_t own_ms = merge_own_ms(p->opt.engine);
  if (time.ms) time.ms += delay_ms;
  if (time.own_ms) time.own_ms += delay_ms;
  p->opt.report->clock_offset_ms = time.own_ms ? greatest(time.own_ms, own_ms) - least(time.own_ms, own_ms) : 0;
  merge_note_time(p->opt.engine, p->source_cluster, time);
  merge_note_token_time(p->opt.engine, m->latest_token_ms);
}

/* A source loses nothing during a connection. */
static void note_progress(struct link_puller *p, dw_bytes progress) {
  if (progress.size) p->only_pulls = merge_progress_lists_puller(progress, get_u64(p->summary.origin.data));
  if (!progress.size || (p->has_progress && !p->opt.report->has_diverged)) return;
  p->has_progress = true;
  p->opt.report->has_diverged =
      merge_progress_shows_loss(progress, p->source_incarnation, link_bytes_of(&p->summary.progress));
}

static int take_welcome(struct link_puller *p, const struct link_message *m, uint64_t now_ns) {
  struct link_report *r = p->opt.report;
  char source[DW_LINK_NAME_BYTES];
  reply_copy_printable(source, sizeof source, m->name);
  struct merge_origin_bytes origin;
  if (m->origin.size != sizeof origin) return dw_fail(DW_CORRUPT, "a link message is damaged");
  memcpy(&origin, m->origin.data, sizeof origin);
  if (get_u64(p->place.origin.cluster) && get_u64(p->place.origin.cluster) != get_u64(origin.cluster))
    return stop(p, dw_fail(DW_DIVERGED,
                           "the remote node belongs to another cluster (%s) than the one that this link has pulled "
                           "from; if that is intended, remove the link and add it again",
                           source));
  const struct merge_source from = {.origin = origin,
                                    .incarnation = m->incarnation,
                                    .has_restored_rights = m->flags & LINK_RESTORED_RIGHTS,
                                    .has_rights = m->flags & LINK_HAS_RIGHTS,
                                    .has_keys_of_lost_link = m->flags & LINK_KEYS_OF_LOST_LINK,
                                    .may_be_twin = m->flags & LINK_MAY_BE_TWIN,
                                    .has_replaced_puller = m->flags & LINK_PULLER_REPLACED,
                                    .succeeds =
                                        get_u64(p->place.origin.cluster) && p->place.incarnation != m->incarnation};
  const struct link_writer_options o = {.engine = p->opt.engine,
                                        .name = p->link.name,
                                        .prefixes = p->prefix_bytes,
                                        .snapshot_progress = m->progress,
                                        .place = p->place,
                                        .source = from,
                                        .history = m->history,
                                        .source_lsn = m->position.lsn,
                                        .source_lost_commits = m->flags & LINK_LOST_COMMITS,
                                        .rules_hash = p->summary.rules_hash,
                                        .held = m->disagreement.size ? &m->position : NULL,
                                        .stores_no_position = m->disagreement.size && !(m->flags & LINK_HAS_POSITION),
                                        .epoch = p->epoch,
                                        .last_sequence = &p->opt.memory->last_sequence,
                                        .wake = p->opt.wake,
                                        .arg = p->opt.arg};
  const int rc = link_writer_create(&o, &p->writer);
  if (rc) return rc;
  p->source_cluster = get_u64(origin.cluster);
  p->source_origin = origin;
  p->source_incarnation = m->incarnation;
  note_time(p, m, 0);
  const bool is_late = now_ns > p->hello_ns + HELLO_CLOCK_ERROR_MS * NS_PER_MS;
  p->hello_again_ns = now_ns + (is_late && !p->opt.memory->was_hello_late ? LATE_HELLO_AGAIN_NS : HELLO_AGAIN_NS);
  p->opt.memory->was_hello_late = is_late;
  p->must_write = p->place.has_position && memcmp(&origin, &p->place.origin, sizeof origin) != 0;
  p->must_write |= from.has_replaced_puller || m->disagreement.size; /* for merge_note_connection */
  memcpy(r->source, source, sizeof source);
  reply_copy_printable(r->disagreement, sizeof r->disagreement, m->disagreement);
  r->held_lsn = m->flags & LINK_HAS_POSITION ? m->position.lsn : 0;
  r->connections++;
  r->end_lsn = m->position.lsn;
  r->merged_lsn = p->written_lsn = m->flags & LINK_HAS_POSITION ? m->position.lsn : 0;
  if (m->flags & LINK_HAS_POSITION) {
    begin_stream(p, &m->position);
    return DW_OK;
  }
  p->snapshot = (struct link_snapshot){.local = p->local, .prefixes = &p->prefixes, .is_partial = m->disagreement.size};
  p->snapshot_position = m->position;
  p->stage = COMPARING;
  r->state = DW_LINK_SNAPSHOT;
  r->snapshots++;
  return p->snapshot.is_partial ? DW_OK : link_bytes_keep(&p->snapshot_progress, m->progress);
}

static bool has_other_links(struct link_puller *p) {
  size_t count = 0;
  return link_settings_list(p->opt.engine, NULL, NULL, 0, &count) != DW_OK || count > 1;
}

/* The snapshot's last write has its progress. Otherwise another link could bring back what the source has deleted. */
static int take_records(struct link_puller *p, const struct link_message *m) {
  struct link_batch *batch = link_writer_batch(p->writer);
  int rc = link_snapshot_take(&p->snapshot, m, &batch->entries, &p->opt.report->changes);
  batch->awaits_record = p->snapshot.has_pieces;
  if (rc || !link_snapshot_is_complete(&p->snapshot)) return rc;
  p->opt.memory->wanted.len = 0;
  rc = link_bytes_keep(&batch->progress, link_bytes_of(&p->snapshot_progress));
  batch->ends_snapshot = true;
  batch->is_closed = batch->may_compare_again = !p->opt.memory->compares_again && has_other_links(p);
  begin_stream(p, &p->snapshot_position);
  p->must_write = true;
  return rc;
}

static int take_changes(struct link_puller *p, const struct link_message *m, uint64_t now_ns) {
  struct link_report *r = p->opt.report;
  struct link_batch *batch = link_writer_batch(p->writer);
  struct link_entry entry;
  const uint64_t sent_ns = earliest_arrival_ns(p, m->clock_ms, now_ns);
  note_time(p, m, (now_ns - sent_ns) / NS_PER_MS);
  note_progress(p, m->progress);
  int rc = m->entries.size ? buf_append(&batch->entries, m->entries.data, m->entries.size) : DW_OK;
  if (rc == DW_OK && m->progress.size) rc = link_bytes_keep(&batch->progress, m->progress);
  if (rc) return rc;
  for (dw_bytes rest = m->entries; link_entry_next(&rest, &entry);)
    r->changes += !link_entry_is(&entry, LINK_COMMIT_END_KEY) && !link_entry_is(&entry, LINK_PIECE_KEY);
  /* The copy gets a write of its own. Otherwise it would be lost if a later commit needed another copy. */
  batch->awaits_record = p->opt.memory->wanted.len && link_entries_begin_with(m->entries, LINK_PIECE_KEY);
  batch->is_closed = p->opt.memory->wanted.len && !batch->awaits_record && batch->entries.len;
  if (!batch->awaits_record) p->opt.memory->wanted.len = 0;
  /* An idle source sends only heartbeats, but it had nothing new until just before this message. */
  if (r->state == DW_LINK_STREAMING && r->merged_lsn >= r->end_lsn) r->current_ns = sent_ns;
  batch->position = m->position;
  r->end_lsn = m->end_lsn;
  if (m->position.lsn >= m->end_lsn) batch->current_ns = sent_ns;
  return DW_OK;
}

/* Keeps the message until the other links have merged the writes that it needs. */
static int take_changes_after_needs(struct link_puller *p, struct link_message m, uint64_t now_ns) {
  struct link_entry needs;
  if (!link_entries_begin_with(m.entries, LINK_NEEDS_KEY) || !p->opt.mesh) return take_changes(p, &m, now_ns);
  dw_bytes rest = m.entries;
  (void)link_entry_next(&rest, &needs);
  if (link_mesh_has(p->opt.mesh, p->epoch, &p->prefixes, needs.record)) {
    m.entries = rest;
    p->waiting.len = 0;
    return take_changes(p, &m, now_ns);
  }
  if (!p->waiting.len) {
    p->waiting_since_ns = now_ns;
    return link_message_encode(&m, &p->waiting);
  }
  if (now_ns < p->waiting_since_ns + NEEDS_WAIT_NS) return DW_OK;
  p->opt.memory->relay_until_ns = now_ns + RELAY_NS;
  return dw_fail(DW_STALE, "another link has fallen behind, so this one connects again to get its changes too");
}

bool link_puller_wants_input(const struct link_puller *p) {
  return !p->waiting.len && (!p->writer || !link_writer_is_full(p->writer));
}

static int take_message(struct link_puller *p, const struct link_message *m, uint64_t now_ns) {
  if (m->type == LINK_ALIVE) return DW_OK;
  if (m->type == LINK_REFUSAL) return take_refusal(p, m);
  if (m->type == LINK_WELCOME && p->stage == AWAITING_WELCOME) return take_welcome(p, m, now_ns);
  if (m->type == LINK_RECORDS && p->stage == COMPARING) return take_records(p, m);
  if (m->type == LINK_CHANGES && p->stage == STREAMING) return take_changes_after_needs(p, *m, now_ns);
  return dw_fail(DW_CORRUPT, "the source sent a link message that is not valid at this point");
}

int link_puller_receive(struct link_puller *p, const void *message, size_t n, uint64_t now_ns) {
  struct link_message m;
  struct buf room = {0};
  p->opt.report->bytes += n;
  int rc = link_message_decode(message, n, &m);
  if (rc == DW_OK && m.type == LINK_COMPRESSED) rc = link_decompress(&p->compression, &m, &room);
  if (rc == DW_OK) rc = take_message(p, &m, now_ns);
  buf_free(&room);
  return rc;
}

/* ---- writing --------------------------------------------------------------------------------------- */

/* The source has compared the rules that HELLO carried, so other rules need a new connection. */
static int check_unchanged(struct link_puller *p) {
  struct link_place place;
  struct merge_summary summary = {0};
  int rc = check_role(p);
  if (rc == DW_OK) rc = link_place_find(p->opt.engine, p->link.name, &place);
  if (rc == DW_OK) rc = read_summary(p, NULL, &summary);
  if (rc == DW_OK && (place.generation != p->place.generation ||
                      !link_bytes_equal(link_bytes_of(&summary.rules), link_bytes_of(&p->summary.rules)) ||
                      !link_bytes_equal(link_bytes_of(&summary.support), link_bytes_of(&p->summary.support))))
    rc = dw_fail(DW_STALE, "the link's settings, or this cluster's merge rules or features, have changed");
  if (rc == DW_OK && p->only_pulls &&
      ((p->summary.awaits_others && !summary.awaits_others) || p->summary.relations != summary.relations))
    p->hello_again_ns = 0;
  merge_summary_free(&summary);
  return rc;
}

/* A link connects again when it could leave more to the direct links. */
static int check_direct(struct link_puller *p, uint64_t now_ns) {
  struct buf direct = {0}, needs = {0};
  if (p->stage != STREAMING) return DW_OK;
  int rc = find_direct(p, now_ns, &direct);
  for (size_t at = 0; rc == DW_OK && at < direct.len; at += sizeof(struct merge_origin_bytes))
    if (!link_mesh_need(link_bytes_of(&p->direct), *(const struct merge_origin_bytes *)(direct.data + at), 0, &needs))
      rc = dw_fail(DW_STALE, "the link connects again, so that its source leaves out what other links bring");
  buf_free(&direct);
  buf_free(&needs);
  return rc;
}

/* It waits until the link has no backlog, so that a long copy is not begun again and again. */
static int check_hello_clock(struct link_puller *p, uint64_t now_ns) {
  if (p->stage != STREAMING || link_report_is_behind(p->opt.report, now_ns)) return DW_OK;
  struct env *env = engine_env(p->opt.engine);
  const uint64_t wall_ms = env_wall_ms(env),
                 assumed_ms = p->hello_wall_ms + (env_mono_ns(env) - p->hello_ns) / NS_PER_MS;
  const bool has_jumped = greatest(wall_ms, assumed_ms) - least(wall_ms, assumed_ms) > HELLO_CLOCK_ERROR_MS;
  /* A log that is ahead runs slower until the wall clock reaches it. That can take days, so the source is told only
   * each time that the lead has halved. */
  const uint64_t lead = lead_ms(p, wall_ms);
  const bool has_slowed = p->hello_lead_ms > lead + greatest(lead, (uint64_t)HELLO_CLOCK_ERROR_MS);
  if (!has_jumped && !has_slowed && now_ns < p->hello_again_ns) return DW_OK;
  return dw_fail(DW_STALE, "the link connects again to tell its source this cluster's time and state");
}

static void note_merged(struct link_puller *p, const struct link_batch *batch, uint64_t now_ns) {
  struct link_report *r = p->opt.report;
  if (!batch->has_position) return;
  r->merged_lsn = batch->position.lsn;
  r->current_ns = greatest(r->current_ns, batch->current_ns);
  if (batch->current_ns)
    r->state = DW_LINK_STREAMING;
  else if (now_ns > r->current_ns + 2 * LINK_HEARTBEAT_NS)
    r->state = DW_LINK_CATCHING_UP;
  if (p->opt.mesh && !r->disagreement[0] && !p->link.bytes_per_s)
    link_mesh_update(p->opt.mesh, r, p->epoch, p->source_origin, p->prefix_bytes, r->merged_lsn, r->current_ns);
}

static int merge_failed(struct link_puller *p, int rc) {
  if (rc == DW_STALE) return rc;
  p->opt.report->cannot_merge = true;
  dw_fail_prefix(rc, "this cluster cannot merge the link's changes");
  return rc == DW_INVALID || rc == DW_CORRUPT || rc == DW_UNSUPPORTED || rc == DW_CONFLICT ? stop(p, rc) : rc;
}

static int write_batch(struct link_puller *p, uint64_t now_ns, uint64_t *due_ns) {
  const struct link_batch *batch = link_writer_batch(p->writer);
  const dw_lsn lsn = batch->position.lsn;
  if (batch->awaits_record) return DW_OK;
  const bool tests_merging = p->opt.report->cannot_merge && batch->current_ns;
  if (!batch->entries.len && !p->must_write && !tests_merging) {
    if (link_writer_is_idle(p->writer)) note_merged(p, batch, now_ns);
    if (!batch->progress.len && lsn < p->written_lsn + QUIET_COMMITS) return DW_OK;
    if (now_ns < p->written_ns + QUIET_WRITE_NS) return DW_OK;
  }
  const int rc = link_writer_submit(p->writer);
  if (rc == DW_WOULD_BLOCK && link_writer_is_idle(p->writer))
    *due_ns = now_ns + NS_PER_MS; /* the engine's queue is full */
  if (rc) return rc == DW_WOULD_BLOCK ? DW_OK : merge_failed(p, rc);
  p->must_write = false;
  p->written_lsn = lsn;
  p->written_ns = now_ns;
  return DW_OK;
}

int link_puller_step(struct link_puller *p, uint64_t now_ns, uint64_t *due_ns) {
  struct link_batch merged;
  int rc;
  if (p->stage != GREETING && p->residency_changes != engine_residency(p->opt.engine)->changes)
    return dw_fail(DW_STALE, "this cluster's residency rules have changed");
  if (now_ns >= p->checked_ns + CHECK_NS) {
    if ((rc = check_unchanged(p)) || (rc = check_direct(p, now_ns)) || (rc = check_hello_clock(p, now_ns))) return rc;
    p->checked_ns = now_ns;
  }
  *due_ns = p->checked_ns + CHECK_NS;
  if (!p->writer) return DW_OK;
  if (p->waiting.len && !link_writer_is_full(p->writer)) {
    struct link_message m;
    if ((rc = link_message_decode(p->waiting.data, p->waiting.len, &m)) ||
        (rc = take_changes_after_needs(p, m, now_ns)))
      return rc;
  }
  if (p->waiting.len) *due_ns = now_ns + NEEDS_POLL_NS;
  while ((rc = link_writer_take_result(p->writer, &merged, &p->opt.memory->wanted)) == DW_OK) {
    p->opt.report->cannot_merge = false;
    /* The next batch already has the position after this one, and must not be reported as merged. */
    if (merged.is_partial) return dw_fail(DW_STALE, "the link connects again to get the rest of a large batch");
    if (merged.ends_snapshot && (p->opt.memory->compares_again = merged.may_compare_again))
      return dw_fail(DW_STALE, "the link connects again to compare what other links have merged during its snapshot");
    note_merged(p, &merged, now_ns);
  }
  return rc == DW_WOULD_BLOCK ? write_batch(p, now_ns, due_ns) : merge_failed(p, rc);
}
