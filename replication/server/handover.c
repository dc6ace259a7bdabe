#include "replication/server/handover.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/failover/coordinated.h"
#include "replication/membership/uncounted_followers.h"
#include "replication/membership/members.h"
#include "replication/server/resp/client/call.h"
#include "wal/base/env.h"
#include "wal/base/status.h"

#define ALL_MS 3000u
#define PING_MS 500u
#define READY_LAG_MS 1000u /* a follower with more lag would block writes while it catches up */

struct handover {
  struct msg_members known;
  dw_engine *e;
  const struct dial_access *access;
  dw_log_fn log;
  void *log_arg;
  uint64_t until_ms;
  dw_status status;
  struct uncounted uncounted;
};

static void say(const struct handover *h, dw_log_level level, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));
static void say(const struct handover *h, dw_log_level level, const char *fmt, ...) {
  char line[700];
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(line, sizeof line, fmt, ap);
  va_end(ap);
  h->log(h->log_arg, level, line);
}

static uint64_t now_ms(void) {
  return env_posix()->ops->mono_ns(env_posix()) / 1000000;
}

static unsigned left_ms(const struct handover *h) {
  const uint64_t now = now_ms();
  return h->until_ms > now ? (unsigned)(h->until_ms - now) : 0;
}

/* Returns the follower's client address, or NULL if the follower is not ready or serves no clients. */
static const char *address_of(const struct handover *h, uint64_t id) {
  const dw_status *s = &h->status;
  bool ready = false;
  for (uint32_t i = 0; i < s->follower_count && i < DW_STATUS_MAX_FOLLOWERS; i++)
    ready |= s->followers[i].node_id == id && s->followers[i].state == DW_PEER_STREAMING &&
             s->followers[i].lag_ms < READY_LAG_MS;
  if (!ready || uncounted_has(&h->uncounted, id)) return NULL;
  for (uint32_t i = 0; i < s->member_count && i < DW_STATUS_MAX_MEMBERS; i++)
    if (s->members[i].node_id == id && s->members[i].client_address[0]) return s->members[i].client_address;
  return NULL;
}

/* A program without libdabbawal-server is such a follower. It cannot be asked, but it may take over afterwards. */
static bool has_follower_without_port(const struct handover *h) {
  const dw_status *s = &h->status;
  for (uint32_t i = 0; i < s->member_count && i < DW_STATUS_MAX_MEMBERS; i++)
    if (s->members[i].node_id != s->node_id && s->members[i].priority && !s->members[i].client_address[0]) return true;
  return false;
}

static bool leads(struct handover *h) {
  uncounted_get(h->e, &h->uncounted);
  return dw_status_get(h->e, &h->status) == DW_OK && h->status.role == DW_PRIMARY && !h->status.fenced;
}

static int ask(const struct handover *h, const char *address) {
  struct buf text = {0};
  char kind, words[80];
  unsigned left = left_ms(h);
  int rc = resp_call_as(address, h->access, left < PING_MS ? left : PING_MS, "PING", &kind, &text);
  left = left_ms(h);
  snprintf(words, sizeof words, "DW.PROMOTE HANDOVER TIMEOUT %u", left / 2 + 1); /* it can take twice the timeout */
  if (rc == DW_OK) rc = resp_call_as(address, h->access, left, words, &kind, &text);
  buf_free(&text);
  return rc;
}

void handover_before_stop(dw_engine *e, struct failover_run *run, const struct dial_access *access, dw_log_fn log,
                          void *log_arg) {
  struct handover *h = calloc(1, sizeof *h);
  uint64_t ids[FAILOVER_MEMBERS], start = now_ms();
  if (!h) return;
  h->e = e;
  h->access = access;
  h->log = log;
  h->log_arg = log_arg;
  members_known_get(e, &h->known);
  h->until_ms = start + ALL_MS;
  uint32_t n = leads(h) ? failover_run_heirs(run, ids) : 0;
  for (uint32_t i = 0; i < n && left_ms(h) && leads(h); i++) {
    const char *address = address_of(h, ids[i]);
    if (!address) continue;
    const struct node_label heir = members_label(&h->known, ids[i]);
    say(h, DW_LOG_INFO, "stopping: asking node %s (%s) to take over as primary", heir.text, address);
    if (ask(h, address) == DW_OK) {
      say(h, DW_LOG_INFO, "stopping: node %s has taken over as primary, %llu ms after the stop signal", heir.text,
          (unsigned long long)(now_ms() - start));
      break;
    }
    say(h, DW_LOG_WARN, "stopping: node %s has not taken over as primary: %s", heir.text, dw_last_error());
  }
  if (leads(h) && has_follower_without_port(h)) coordinated_await_follower(e, log, log_arg);
  free(h);
}
