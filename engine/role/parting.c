/* Histories parted: what only this node has is kept (diverged.h) before anything else happens to it.
 *
 * Who is told to cut its tail, or takes a checkpoint in place of what it has, was on another history for a while: the
 * unacknowledged writes of an old primary, or what it took over from one. Some of them may have been in doubt, some
 * were asynchronous and acknowledged; the reader of the file decides what becomes of them.
 */
#include "engine/role/parting.h"

#include <stdlib.h>
#include <string.h>

#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "engine/lifecycle/identity.h"
#include "engine/role/diverged.h"
#include "engine/role/epochs.h"
#include "wal/base/status.h"

typedef unsigned long long ull;

struct counts {
  dw_engine *e;
  uint64_t files, commits;
};

/* What can't be read is no reason to stop: its commits are not counted, and it says so. */
static int count_one(void *arg, const char *name, int rc, const struct diverged_header *h) {
  struct counts *c = arg;
  char why[300];
  if (rc) {
    dw_error_copy(why, sizeof why);
    engine_log(c->e, DW_LOG_ERROR, "cannot read %s/%s/%s, so the count of diverged commits does not include it: %s",
               c->e->dir, DIVERGED_DIR, name, why);
  }
  c->files++;
  c->commits += h->commits;
  return 0;
}

static int recount(dw_engine *e, struct counts *c) {
  int rc = diverged_list(e->env, e->dir, count_one, c);
  if (rc) return rc;
  pthread_mutex_lock(&e->mu);
  e->parting.diverged_files = c->files;
  e->parting.diverged_commits = c->commits;
  pthread_mutex_unlock(&e->mu);
  return DW_OK;
}

int parting_count(dw_engine *e) {
  struct counts c = {.e = e};
  int rc = recount(e, &c);
  if (rc == DW_OK && c.files)
    engine_log(e, DW_LOG_WARN,
               "%s/%s holds %llu commits in %llu files that are not in the cluster's history: see `dabbawal diverged`",
               e->dir, DIVERGED_DIR, (ull)c.commits, (ull)c.files);
  return rc;
}

static int count_name(void *arg, const char *name, bool is_dir) {
  const char *suffix = strrchr(name, '.');
  *(uint64_t *)arg += !is_dir && suffix && strcmp(suffix, ".blocks") == 0;
  return 0;
}

void parting_notice_deletions(dw_engine *e) {
  uint64_t files = 0;
  pthread_mutex_lock(&e->mu);
  const uint64_t counted = e->parting.diverged_files;
  pthread_mutex_unlock(&e->mu);
  /* An engine without threads runs in the simulator, where no other program deletes files. */
  char *dir = counted && e->threads ? path_join(e->dir, DIVERGED_DIR) : NULL;
  if (!dir) return;
  const int rc = e->env->ops->list(e->env, dir, count_name, &files);
  free(dir);
  if ((rc == DW_OK || rc == DW_NOT_FOUND) && files < counted)
    (void)recount(e, &(struct counts){.e = e}); /* if it fails, the next call tries again */
}

static void say(dw_engine *e, const struct engine_parting *p, const struct diverged_saved *s) {
  const struct diverged_header *h = &s->header;
  const char *peer = p->peer && *p->peer ? p->peer : "address unknown";
  engine_log(e, DW_LOG_ERROR,
             "logs diverged after LSN %llu: %llu commits, LSN %llu to %llu, are not in the history of node %llu (%s); "
             "%s in %s/%s/%s",
             (ull)p->at.lsn, (ull)h->commits, (ull)h->from.lsn + 1, (ull)h->end.lsn, (ull)p->peer_id, peer,
             s->was_there ? "they were already saved" : "they are saved", e->dir, DIVERGED_DIR, s->name);
  if (!h->complete)
    engine_log(e, DW_LOG_ERROR,
               "%s/%s/%s lacks the earliest diverged commits: the log had already been trimmed up to LSN %llu", e->dir,
               DIVERGED_DIR, s->name, (ull)h->from.lsn);
}

int parting_keep(dw_engine *e, const struct engine_parting *p, struct engine_parted *out) {
  struct diverged_saved saved;
  struct counts counts = {.e = e};
  struct diverged_header about = {.cluster_id = e->node.cluster_id,
                                  .incarnation = e->node.incarnation,
                                  .node_id = e->node.node_id,
                                  .peer_id = p->peer_id,
                                  .value_tag = atomic_load(&e->value_tag),
                                  .parted = p->at,
                                  .reason = p->rejoin ? DIVERGED_REJOIN : DIVERGED_CUT};
  int rc = diverged_save(e->env, e->dir, e->wal, &about, p->peer, &saved);
  if (rc == DW_NOT_FOUND) return rc;
  if (rc) {
    const struct dw_message why = dw_error_keep();
    (void)recount(e, &counts); /* the file may be there: it was its sidecar that failed */
    engine_log(e, DW_LOG_ERROR,
               "logs diverged after LSN %llu, but the commits that only this node has cannot be saved, so its log is "
               "left unchanged: %s",
               (ull)p->at.lsn, why.text);
    return dw_fail_again(rc, &why);
  }
  if (saved.name[0]) say(e, p, &saved);
  if (saved.name[0]) rc = saved.was_there ? recount(e, &counts) : parting_count(e);
  const struct diverged_header *h = &saved.header;
  if (out) *out = (struct engine_parted){h->commits, h->complete, h->complete ? h->from : h->parted};
  return rc;
}

int engine_part(dw_engine *e, const struct engine_parting *p, struct engine_parted *out) {
  if (is_primary(e))
    return dw_fail(DW_INVALID, "this node is a primary; only a follower can set aside diverged commits");
  if (!e->wal) return dw_fail(DW_INVALID, "this follower has not joined a cluster yet");
  struct engine_parted kept = {0};
  int rc = parting_keep(e, p, &kept);
  if (rc == DW_OK && !kept.complete && !p->incomplete_will_do)
    rc = dw_fail(DW_DIVERGED,
                 "cannot save all commits that only this node has: its log was trimmed past LSN %llu, where the logs "
                 "diverged. See `dabbawal doctor`",
                 (ull)p->at.lsn);
  if (rc) return rc;
  struct wal_stat st;
  wal_stat(e->wal, &st);
  pthread_mutex_lock(&e->mu);
  e->parting.parted = true;
  e->parting.parted_end = st.end;
  e->parting.parted_at = kept.common;
  e->parting.parted_will_do = p->incomplete_will_do;
  pthread_mutex_unlock(&e->mu);
  if (out) *out = kept;
  return DW_OK;
}

/* May a checkpoint at pos replace what is applied? Forward always; back only what engine_part has kept. */
int parting_check_install(dw_engine *e, const struct wal_pos *pos) {
  struct wal_stat st = {0};
  if (e->wal) wal_stat(e->wal, &st);
  pthread_mutex_lock(&e->mu);
  bool back = wal_pos_before(pos, &e->applied) || pos->epoch < e->applied.epoch;
  bool kept = e->parting.parted && hash128_eq(&st.end.chain, &e->parting.parted_end.chain);
  dw_lsn applied = e->applied.lsn;
  pthread_mutex_unlock(&e->mu);
  if (!back || kept) return DW_OK;
  return dw_fail(DW_DIVERGED,
                 "cannot install the primary's checkpoint: this node has applied LSN %llu, and its commits after the "
                 "checkpoint's LSN %llu have not been saved as diverged commits",
                 (ull)applied, (ull)pos->lsn);
}

/* Who sends a checkpoint may go by the numbers of epochs, as older versions do, and two histories may have taken the
 * same one. What stays here of this node's history, kept nowhere else, has to be in the one that comes. */
int parting_check_history(dw_engine *e, const struct epoch_list *theirs) {
  struct wal_stat st = {0};
  if (e->wal) wal_stat(e->wal, &st);
  pthread_mutex_lock(&e->mu);
  bool kept = e->parting.parted && hash128_eq(&st.end.chain, &e->parting.parted_end.chain);
  struct wal_pos stays = kept && wal_pos_before(&e->parting.parted_at, &e->applied) ? e->parting.parted_at : e->applied;
  bool parts = !(kept && e->parting.parted_will_do) && epochs_contradict(&e->epochs, theirs, stays.epoch);
  pthread_mutex_unlock(&e->mu);
  if (!parts) return DW_OK;
  return dw_fail(DW_DIVERGED,
                 "the primary's checkpoint is from a diverged history that reuses an epoch number, and this node's "
                 "data up to LSN %llu "
                 "(epoch %llu) has not been saved. Upgrade the primary so that it reports the divergence point",
                 (ull)stays.lsn, (ull)stays.epoch);
}

/* A new primary's commit mark lags a round trip, so its checkpoint may be older than the parting. What lies between
 * them this node may have acknowledged, and its promise may be asked for before it comes again: so it goes from the old
 * log into the new one, which begins at `pos`. */
int parting_carry(dw_engine *e, const struct wal_pos *pos, struct wal *to, uint64_t *bytes, struct wal_pos *lacks) {
  struct wal_cursor *c;
  struct wal_block *b;
  pthread_mutex_lock(&e->mu);
  bool back = e->parting.parted && wal_pos_before(pos, &e->applied) && wal_pos_before(pos, &e->parting.parted_at);
  struct wal_pos end = e->parting.parted_at, at = *pos;
  bool will_do = e->parting.parted_will_do;
  pthread_mutex_unlock(&e->mu);
  if (!back) return DW_OK;
  int rc = wal_cursor_open(e->wal, pos, &c);
  /* Where a log has been trimmed parted_at is as late as it may be: histories part before the checkpoint then, and it
   * has all that both had. */
  if (rc == DW_DIVERGED && will_do) return DW_OK;
  if (rc == DW_NOT_FOUND && end.lsn == pos->lsn) {
    /* An epoch's record is between them, and no commit. But which commits count may hang on that record. */
    if (end.lsn) *lacks = end;
    return DW_OK;
  }
  if (rc == DW_NOT_FOUND && will_do) {
    engine_log(e, DW_LOG_WARN,
               "LSN %llu to %llu are part of the cluster's history but are no longer in this node's log. Until this "
               "node receives them again, they have one copy fewer and this node does not vote in promotions",
               (ull)pos->lsn + 1, (ull)end.lsn);
    *lacks = end;
    return DW_OK;
  }
  if (rc == DW_NOT_FOUND)
    return dw_fail(
        DW_DIVERGED,
        "the primary's checkpoint is at LSN %llu and the logs diverged after LSN %llu, but this node has trimmed the "
        "log between them. Wait for a later checkpoint, or run `dabbawal rejoin`",
        (ull)pos->lsn, (ull)end.lsn);
  if (rc) return rc;
  while (rc == DW_OK && !hash128_eq(&at.chain, &end.chain)) {
    rc = wal_cursor_next(c, end.lsn, &b);
    if (rc) break;
    rc = wal_append_sealed(to, &b, 1);
    at = (struct wal_pos){block_last_lsn(&b->h), b->h.epoch, b->h.chain};
    *bytes += block_total_bytes(&b->h);
    wal_block_unref(b);
  }
  wal_cursor_close(c);
  return rc ? rc : wal_sync(to, NULL);
}

int engine_diverged(dw_engine *e, diverged_fn fn, void *arg) {
  return diverged_list(e->env, e->dir, fn, arg);
}

int engine_store_dir(dw_engine *e, char *path, size_t cap) {
  struct store_ref *ref = store_ref_get(e);
  int rc = strlen(ref->dir) < cap ? DW_OK : dw_fail(DW_INVALID, "path too long: %s", ref->dir);
  if (rc == DW_OK) memcpy(path, ref->dir, strlen(ref->dir) + 1);
  store_ref_put(ref);
  return rc;
}
