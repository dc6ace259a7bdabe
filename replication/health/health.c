/* See health.h. */
#include "replication/health/health.h"

#include <stdarg.h>
#include <stdio.h>

#include "engine/role/removed.h"
#include "replication/membership/region_record.h"
#include "replication/tls/cert_name.h"

typedef unsigned long long ull;

enum {
  RESTART_HELPS = DW_PROBLEM_LOG_STOPPED | DW_PROBLEM_DISK_HANGS,
  BROKEN = RESTART_HELPS | DW_PROBLEM_STORE | DW_PROBLEM_LOG_DAMAGED,
  REPLACED = DW_PROBLEM_FENCED | DW_PROBLEM_LEASE_OVER | DW_PROBLEM_REMOVED,
  LACKS_FOLLOWERS = DW_PROBLEM_FEW_FOLLOWERS | DW_PROBLEM_IN_DOUBT,
  NO_WRITES =
      BROKEN | REPLACED | LACKS_FOLLOWERS | DW_PROBLEM_DISK_FULL | DW_PROBLEM_COMMIT_STALLED | DW_PROBLEM_KEYS_SUSPENDED
};

static void add(struct health *h, uint32_t problem, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
static void add(struct health *h, uint32_t problem, const char *fmt, ...) {
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(h->why[__builtin_ctz(problem)], HEALTH_WHY_BYTES, fmt, ap);
  va_end(ap);
  h->problems |= problem;
}

/* If `failed` is set and no milder cause explains it, the log is reported as stopped. */
static void judge_disk(const dw_status *s, const struct engine_condition *c, struct health *h) {
  const char *why = c->why[0] ? c->why : s->error;
  bool mild = c->store_rc || c->damaged || c->newer;
  if (c->hangs)
    add(h, DW_PROBLEM_DISK_HANGS, "%s", why);
  else if (c->stopped || (s->failed && !mild))
    add(h, DW_PROBLEM_LOG_STOPPED, "%s", why[0] ? why : "the log or the store has stopped after an error");
  if (c->store_rc && c->store_rc != DW_NO_SPACE) add(h, DW_PROBLEM_STORE, "the store is refusing writes: %s", why);
  if (c->damaged) add(h, DW_PROBLEM_LOG_DAMAGED, "the log is damaged: %s", why);
  if (c->store_damage[0]) add(h, DW_PROBLEM_STORE_DAMAGED, "the store is damaged: %s", c->store_damage);
  if (c->newer)
    add(h, DW_PROBLEM_LOG_NEWER,
        "replication has stopped until dabbawal is upgraded on this node; existing data can still be read: %s", why);
  if (c->no_space[0] || c->store_rc == DW_NO_SPACE)
    add(h, DW_PROBLEM_DISK_FULL, "writes are refused: %s", c->no_space[0] ? c->no_space : why);
}

static void add_missing_regions(const dw_regions *all, struct health *h) {
  struct region_names missing = {0};
  for (const dw_region_info *r = all->region; r < all->region + all->count; r++)
    if (r->in_sync && !r->connected) (void)region_names_add(&missing, r->name);
  add(h, DW_PROBLEM_FEW_FOLLOWERS, "writes are refused: sync writes must reach other regions (ack-regions)%s%s",
      missing.count ? "; no voter is connected in " : ", and too few are connected", region_names_text(&missing).text);
}

static void add_few_followers(const dw_status *s, const struct health_facts *f, struct health *h) {
  const struct engine_condition *c = &f->engine;
  if (f->regions.protection == DW_PROTECTION_UNKNOWN)
    add(h, DW_PROBLEM_FEW_FOLLOWERS,
        "writes are refused: etcd's record of the regions that are in sync is missing or has not been read, and too "
        "few voters are connected to do without it");
  else if (f->regions.blocked)
    add_missing_regions(&f->regions, h);
  else if (f->regions.protection != DW_PROTECTION_OFF) /* `acks` may have been lowered */
    add(h, DW_PROBLEM_FEW_FOLLOWERS, "writes are refused: sync mode requires %u more connected followers%s", c->lacking,
        c->unnamed);
  else
    add(h, DW_PROBLEM_FEW_FOLLOWERS, "writes are refused: sync mode requires %u followers; connected: %u%s", s->acks,
        s->acks - c->lacking, c->unnamed);
}

/* Call it last, because other problems may explain the stall better. */
static void judge_stall(const struct commit_stall *stall, struct health *h) {
  const uint32_t causes = BROKEN | (stall->doing == COMMIT_AWAITING_FOLLOWERS ? LACKS_FOLLOWERS
                                    : stall->doing == COMMIT_APPLYING         ? DW_PROBLEM_DISK_FULL
                                                                              : 0);
  if (stall->doing && !(h->problems & causes)) add(h, DW_PROBLEM_COMMIT_STALLED, "%s", commit_stall_text(stall).text);
}

static void judge_primary(const dw_status *s, const struct health_facts *f, struct health *h) {
  const struct engine_condition *c = &f->engine;
  if (s->fenced && (!s->promised_node || s->promised_node == s->node_id)) {
    add(h, DW_PROBLEM_FENCED, "this node is fenced and no longer accepts writes: its log gives the reason");
    return;
  }
  if (s->fenced) {
    add(h, DW_PROBLEM_FENCED,
        "this node is fenced and no longer accepts writes: node %llu is the primary, or is being promoted",
        (ull)s->promised_node);
    return;
  }
  if (c->lease_over) add(h, DW_PROBLEM_LEASE_OVER, "this node's lease as primary has expired");
  if (c->lacking) add_few_followers(s, f, h);
  if (c->doubt_lsn)
    add(h, DW_PROBLEM_IN_DOUBT,
        "followers are not acknowledging writes, so writes time out with an unknown outcome: commit_lsn is %llu, and "
        "the log from LSN %llu on is unacknowledged",
        (ull)c->commit_lsn, (ull)c->commit_lsn + 1);
  if (s->degraded)
    add(h, DW_PROBLEM_DEGRADED, "semi-sync mode is degraded: writes return OK without acknowledgements from followers");
  if (c->clock[0]) add(h, DW_PROBLEM_CLOCK, "%s", c->clock);
  judge_stall(&c->stall, h);
}

static void judge_follower(const dw_status *s, const struct health_facts *f, struct health *h) {
  const char *why = f->link[0] ? f->link : s->error;
  if (s->primary_state == DW_PEER_REFUSED && f->link_end == LINK_END_GAVE_UP)
    add(h, DW_PROBLEM_NOT_FOLLOWING, "%s", why);
  else if (s->primary_state == DW_PEER_REFUSED)
    add(h, DW_PROBLEM_REFUSED, "the primary %s refuses this follower: %s", s->primary, why);
  else if (!s->primary[0])
    add(h, DW_PROBLEM_NOT_FOLLOWING,
        "this follower is not replicating: no primary is known, or it was told to stop following");
  else if (f->link[0])
    add(h, DW_PROBLEM_NOT_FOLLOWING, "cannot replicate from %s: %s", s->primary, f->link);
}

static void judge_certificate(const dw_status *s, struct health *h) {
  if (s->tls_days_left < 0)
    add(h, DW_PROBLEM_CERTIFICATE,
        "this node's TLS certificate has expired; new connections will fail until it is renewed");
  else if (s->tls_problem[0])
    add(h, DW_PROBLEM_CERTIFICATE, "%s", s->tls_problem);
  else if (s->tls_days_left <= CERT_WARN_DAYS)
    add(h, DW_PROBLEM_CERTIFICATE, "this node's TLS certificate expires in %lld days; renew it",
        (long long)s->tls_days_left);
}

static void judge_archive(const dw_status *s, struct health *h) {
  if (s->archive_gap[0]) add(h, DW_PROBLEM_ARCHIVE_GAP, "%s", s->archive_gap);
  if (s->archive_behind)
    add(h, DW_PROBLEM_ARCHIVE_BEHIND,
        "archiving is behind: LSN %llu has been waiting for %llu s; the archive gets a gap after another %llu MB of "
        "log%s%s",
        (ull)s->archived_lsn + 1, (ull)s->archive_lag_ms / 1000, (ull)s->archive_headroom_bytes / 1000000,
        s->archive_error[0] ? ": " : "", s->archive_error);
  if (s->archive_loss[0]) add(h, DW_PROBLEM_ARCHIVE_LOSS, "%s", s->archive_loss);
  if (s->archive_maintenance_error[0])
    add(h, DW_PROBLEM_ARCHIVE_MAINTENANCE, "archive maintenance keeps failing: %s", s->archive_maintenance_error);
}

void health_evaluate(const dw_status *s, const struct health_facts *f, struct health *h) {
  *h = (struct health){0};
  judge_disk(s, &f->engine, h);
  if (s->tls != DW_TLS_DEFAULT) judge_certificate(s, h);
  judge_archive(s, h);
  if (f->engine.suspended)
    add(h, DW_PROBLEM_KEYS_SUSPENDED, "this node serves no keys for now: %s", f->engine.suspended);
  if (f->removed) add(h, DW_PROBLEM_REMOVED, REMOVED_TEXT);
  if (s->role == DW_PRIMARY)
    judge_primary(s, f, h);
  else if (!f->engine.read_only && !f->removed)
    judge_follower(s, f, h);
}

const char *health_name(unsigned bit) {
  static const char *const names[HEALTH_PROBLEMS] = {
      "log-stopped",         "disk-hangs",    "store-refuses",   "log-damaged",    "disk-full",      "fenced",
      "lease-over",          "few-followers", "writes-in-doubt", "degraded",       "refused",        "not-following",
      "clock-wrong",         "log-newer",     "certificate",     "archive-gap",    "archive-behind", "archive-loss",
      "archive-maintenance", "removed",       "store-damaged",   "commit-stalled", "keys-suspended"};
  return bit < HEALTH_PROBLEMS ? names[bit] : "unknown";
}

const char *health_first(const struct health *h, uint32_t of) {
  uint32_t these = h->problems & of;
  return these ? h->why[__builtin_ctz(these)] : "";
}

bool health_restart_helps(const struct health *h) {
  return (h->problems & RESTART_HELPS) != 0;
}

bool health_takes_writes(const dw_status *s, const struct health *h) {
  return s->role == DW_PRIMARY && !s->stopping && !(h->problems & NO_WRITES);
}

bool health_reads(const struct health *h) {
  return !(h->problems & (BROKEN | REPLACED));
}

bool health_leads(const dw_status *s, const struct health *h) {
  return s->role == DW_PRIMARY && !s->stopping && health_reads(h);
}
