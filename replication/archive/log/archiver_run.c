/* See archiver_run.h. */
#include "replication/archive/log/archiver_run.h"

#include <inttypes.h>

#include "engine/core/engine.h"
#include "engine/encryption/encryption.h"
#include "engine/role/removed.h"
#include "engine/role/withhold.h"
#include "replication/archive/log/catalog.h"
#include "replication/archive/log/loss_record.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

void archiver_runner_init(struct archiver_runner *d, dw_engine *e, struct bucket *bucket,
                          const struct archiver_config *config) {
  *d = (struct archiver_runner){.engine = e, .env = engine_env(e), .bucket = bucket};
  archiver_init(&d->machine, config, env_mono_ns(d->env));
}

void archiver_runner_free(struct archiver_runner *d) {
  archiver_free(&d->machine);
  buf_free(&d->log.epochs);
}

/* ---- listing ---- */

/* A follower learns of its primary's suspension before it gets its first epoch. */
int archiver_initialize(dw_engine *e, struct bucket *bucket) {
  if (!engine_epochs(e, NULL, 0)) return dw_fail(DW_STALE, "this node has no data yet");
  if (!withhold_is_inherited(e)) return bucket_begin(bucket);
  struct buf byte = {0};
  const int rc = bucket_get_range(bucket, BUCKET_MARK, 0, 1, &byte);
  buf_free(&byte);
  return rc ? dw_fail_prefix(rc,
                             "this node initializes no new archive while its keys are suspended; see the primary's log")
            : DW_OK;
}

/* Initializes the archive only if this node has never used it. After that, an empty directory means that the disk is
 * not mounted. */
static int meet(struct archiver_runner *d) {
  int rc = d->met ? DW_OK : engine_archive_met(d->engine, &d->met);
  if (rc || d->met) return rc;
  rc = archiver_initialize(d->engine, d->bucket);
  if (rc == DW_OK) rc = engine_note_archive_met(d->engine);
  d->met = rc == DW_OK;
  return rc;
}

/* Unusable objects are ignored. If the newest one is unusable and its commits are still in the log, it is uploaded
 * again. */
static int look_at_all(struct archiver_runner *d) {
  struct catalog c = {0};
  int rc = meet(d);
  if (rc == DW_OK) rc = catalog_load(&c, d->bucket, &d->log.cluster, d->log.oldest.lsn ? d->log.oldest.lsn : 1);
  if (rc == DW_OK && !c.object_count) rc = loss_record_if_emptied(d->engine, d->bucket, &d->log.cluster);
  if (rc) {
    catalog_free(&c);
    return rc;
  }
  d->has_noted_log = false;
  archiver_forget(&d->machine);
  d->keys = (struct archived_keys){0}; /* the archive may have lost them too */
  for (size_t i = 0; rc == DW_OK && i < c.object_count; i++)
    if (c.objects[i].usable) rc = archiver_found(&d->machine, &c.objects[i].h, env_mono_ns(d->env));
  catalog_free(&c);
  return rc;
}

/* A partial listing. For each epoch, only the header of the object that reaches farthest is read. */
struct partial_listing {
  struct archiver_runner *drive;
  struct object_header best; /* parsed from its name; to.lsn is 0 if there is none */
  const struct object_header *last;
  bool reaches; /* the archive still reaches as far as `last` */
};

static int take_best(struct partial_listing *g) {
  struct archiver_runner *d = g->drive;
  const struct archive_name name = object_name(&g->best);
  struct object_header h;
  struct buf header = {0};
  if (!g->best.to.lsn || archiver_knows(&d->machine, &g->best.to)) return DW_OK;
  int rc = bucket_get_range(d->bucket, name.text, 0, OBJECT_HEADER_BYTES, &header);
  const bool valid = rc == DW_OK && object_header_decode(header.data, header.len, &h) == DW_OK &&
                     strcmp(object_name(&h).text, name.text) == 0;
  buf_free(&header);
  if (!valid) return rc == DW_NOT_FOUND ? DW_STALE : rc; /* it was merged into a newer object */
  return archiver_found(&d->machine, &h, env_mono_ns(d->env));
}

static int see_object(void *arg, const struct bucket_entry *entry) {
  struct partial_listing *g = arg;
  struct object_header h;
  if (!object_name_parse(entry->name, &h)) return DW_OK;
  g->reaches |= h.to.epoch == g->last->to.epoch && h.to.lsn >= g->last->to.lsn;
  const bool same_epoch = h.to.epoch == g->best.to.epoch;
  int rc = same_epoch ? DW_OK : take_best(g);
  if (!same_epoch || h.to.lsn > g->best.to.lsn) g->best = h;
  return rc;
}

/* Lists from the LSN at which the last known object starts. Merging never replaces the last object of an epoch, so
 * the listing shows that object unless the archive has lost it. */
static int look(struct archiver_runner *d, const struct object_header *last) {
  struct partial_listing g = {.drive = d, .last = last};
  struct archive_name after = object_name(last);
  *strchr(after.text, '-') = '\0';
  int rc = last->to.lsn ? bucket_list(d->bucket, archive_name(&d->log.cluster, "log/").text, after.text, see_object, &g)
                        : DW_OK;
  if (rc == DW_OK) rc = g.reaches ? take_best(&g) : look_at_all(d);
  if (rc == DW_OK) archiver_looked(&d->machine, env_mono_ns(d->env));
  return rc;
}

/* ---- uploading ---- */

struct filling {
  struct object_builder object;
  size_t close_bytes;
  bool skip;
};

static int take_block(void *arg, const struct wal_block *b) {
  struct filling *f = arg;
  if (f->skip) {
    f->skip = b->h.kind != BLOCK_COMMITS;
    f->object.h.from = f->object.h.to = (struct wal_pos){block_last_lsn(&b->h), b->h.epoch, b->h.chain};
    return DW_OK;
  }
  return object_takes(&f->object, &b->h, f->close_bytes) ? object_add(&f->object, &b->h, b->bytes) : DW_NOT_FOUND;
}

static int put_object(struct archiver_runner *d, struct object_builder *object, bool leaves_gap) {
  const struct object_header *h = &object->h;
  const bool took_over = !d->machine.archived.by_us, first = d->machine.tips.len == 0;
  object_finish(object);
  int rc = archive_keys_update(d->bucket, &h->cluster, encryption_ring(d->engine), &d->keys);
  if (rc == DW_OK) rc = bucket_put(d->bucket, object_name(h).text, object->bytes.data, object->bytes.len);
  if (rc) return rc;
  if (took_over)
    engine_log(d->engine, DW_LOG_INFO, "this node is now archiving the log to %s, from LSN %" PRIu64 " on",
               d->bucket->url, h->from.lsn + 1);
  if (leaves_gap)
    engine_log(d->engine, DW_LOG_ERROR,
               "the archive %s has a gap: LSN %" PRIu64 " to %" PRIu64
               " were deleted from this node's log before they were archived",
               d->bucket->url, d->machine.archived.lsn + 1, h->from.lsn);
  d->beginnings += leaves_gap || first;
  return archiver_put(&d->machine, h);
}

static int put(struct archiver_runner *d, const struct archiver_action *action) {
  struct filling f = {.close_bytes = d->machine.config.object_bytes, .skip = action->skip_first};
  int rc = object_begin(&f.object, &d->log.cluster, &action->from);
  if (rc == DW_OK) rc = engine_read_committed(d->engine, &action->from, take_block, &f);
  if (rc == DW_DIVERGED)
    dw_fail_prefix(rc, "%s holds different commits than this node for epoch %" PRIu64, d->bucket->url,
                   action->from.epoch);
  if (rc == DW_OK && object_has_commits(&f.object))
    rc = put_object(d, &f.object, action->leaves_gap);
  else if (rc == DW_OK && action->skip_first && !f.skip)
    archiver_skipped(&d->machine, &f.object.h.from);
  else if (rc == DW_OK)
    rc = DW_STALE;
  buf_free(&f.object.bytes);
  return rc;
}

/* ---- a step ---------------------------------------------------------------------------------- */

uint64_t archiver_runner_step(struct archiver_runner *d) {
  struct archiver *a = &d->machine;
  const uint64_t soon = env_mono_ns(d->env) + a->config.interval_ns / ARCHIVER_TICKS;
  if (engine_committed_log(d->engine, &d->log)) return soon;
  /* A removed node gets no more commits, so it would never notice that another node has taken over. */
  if (engine_removed(d->engine)) a->archived.by_us = false;
  const bool failed_before = a->archived.error[0];
  const struct archiver_action action = archiver_next(a, &d->log, env_mono_ns(d->env));
  if (!d->has_noted_log && a->tips.len) d->has_noted_log = engine_note_archive_has_log(d->engine, true) == DW_OK;
  engine_archived(d->engine, &a->archived);
  const int rc = action.kind == ARCHIVER_LOOK  ? look(d, &action.last)
                 : action.kind == ARCHIVER_PUT ? put(d, &action)
                                               : DW_OK;
  if (rc == DW_STALE || rc == DW_CLOSED) return soon;
  if (rc) archiver_failed(a, dw_error_keep().text, env_mono_ns(d->env));
  if (rc && !failed_before)
    engine_log(d->engine, DW_LOG_WARN, "cannot archive the log; the node keeps the unarchived log and will retry: %s",
               a->archived.error);
  if (failed_before && !a->archived.error[0])
    engine_log(d->engine, DW_LOG_INFO, "the archive %s works again", d->bucket->url);
  return action.kind == ARCHIVER_WAIT ? action.until_ns : 0;
}
