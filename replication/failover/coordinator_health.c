#include "replication/failover/coordinator_health.h"

#include <stdarg.h>
#include <stdio.h>

#define MB 1000000u
#define DEFAULT_QUOTA (2048ull << 20) /* etcd's default; older versions do not report the quota */

static void say(const struct coordinator_health *h, dw_log_level level, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));
static void say(const struct coordinator_health *h, dw_log_level level, const char *fmt, ...) {
  char line[1000];
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(line, sizeof line, fmt, ap);
  va_end(ap);
  if (h->log) h->log(h->log_arg, level, line);
}

static void no_writes(struct coordinator_health *h, int rc, const char *why) {
  h->doubt = DW_OK;
  if (h->no_write == rc) return;
  h->no_write = rc;
  if (rc == DW_NO_SPACE)
    say(h, DW_LOG_ERROR,
        "coordinator: etcd is out of space and rejects writes, so failover is not possible: %s. To free space, run "
        "'etcdctl compact REVISION', 'etcdctl defrag --cluster', 'etcdctl alarm disarm'",
        why);
  else
    say(h, DW_LOG_ERROR, "coordinator: etcd is reachable but rejects writes, so failover is not possible: %s", why);
}

static void failed(struct coordinator_health *h, bool adds, int rc, const char *why) {
  if (h->silent) return;
  if (adds) { /* the coordinator may be down altogether; the next answer tells */
    h->doubt = rc;
    snprintf(h->doubt_why, sizeof h->doubt_why, "%s", why);
    return;
  }
  h->doubt = DW_OK;
  h->silent = true;
  say(h, DW_LOG_WARN, "coordinator: %s", why);
}

void coordinator_health_record(struct coordinator_health *h, enum failover_action_kind kind, int rc, const char *why) {
  bool adds = kind == FO_GRANT || kind == FO_PUBLISH || kind == FO_TAKE || kind == FO_RECORD || kind == FO_REGIONS;
  if (kind == FO_PROBE) return;
  if (rc && rc != DW_NOT_FOUND && rc != DW_NO_SPACE) {
    failed(h, adds, rc, why);
    return;
  }
  h->heard = true;
  if (h->silent) say(h, DW_LOG_INFO, "coordinator: etcd is reachable again");
  h->silent = false;
  if (rc == DW_NO_SPACE) {
    no_writes(h, rc, why);
  } else if (adds) {
    if (h->no_write) say(h, DW_LOG_INFO, "coordinator: etcd accepts writes again");
    h->no_write = h->doubt = DW_OK;
  } else if (h->doubt) {
    no_writes(h, h->doubt, h->doubt_why);
  }
}

/* etcd does not tell clients whether auto-compaction is on. It does tell its size, and whether it was ever
 * compacted. */
void coordinator_health_surveyed(struct coordinator_health *h, const struct coord_survey *s) {
  uint64_t quota = s->quota_bytes ? s->quota_bytes : DEFAULT_QUOTA;
  h->survey = *s;
  if (s->full) no_writes(h, DW_NO_SPACE, "its database is full");
  if (!s->full && h->no_write == DW_NO_SPACE) {
    say(h, DW_LOG_INFO, "coordinator: etcd accepts writes again");
    h->no_write = DW_OK;
  }
  if (s->never_compacted && !h->said_history)
    say(h, s->used_bytes < quota / 100 ? DW_LOG_INFO : DW_LOG_WARN,
        "coordinator: etcd has not compacted its history yet, which is normal if it is new. To keep it from filling "
        "up, start each etcd with --auto-compaction-mode=periodic --auto-compaction-retention=1h");
  h->said_history = s->never_compacted;
  if (s->drops_leases && !h->said_version)
    say(h, DW_LOG_WARN,
        "coordinator: etcd %s may drop a lease that was just renewed, which causes a needless failover: upgrade to "
        "3.4.38, 3.5.23, 3.6.5 or later",
        s->version);
  h->said_version |= s->drops_leases;
  bool much = s->used_bytes >= quota / 10 * 8;
  if (much && !h->said_size && !s->full)
    say(h, DW_LOG_WARN,
        "coordinator: etcd's database uses %llu MB of %s %llu MB. Compact it before it starts to reject writes "
        "(docs/concepts/failover.md)",
        (unsigned long long)(s->used_bytes / MB), s->quota_bytes ? "its quota of" : "the default quota of",
        (unsigned long long)(quota / MB));
  h->said_size = much;
}

void coordinator_health_report(const struct coordinator_health *h, struct failover_report *r) {
  r->reachable = h->heard && !h->silent;
  r->writable = r->reachable && !h->no_write;
  r->never_compacted = h->survey.never_compacted;
  r->database_bytes = h->survey.used_bytes;
}
