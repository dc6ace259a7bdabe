/* See link_runner.h. */
#include "replication/links/link_runner.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "engine/merge/rules/record.h"
#include "replication/client/reply_scan.h"
#include "replication/client/request.h"
#include "replication/links/link_message.h"
#include "replication/links/link_puller.h"
#include "replication/links/link_socket.h"
#include "replication/net/dns_cache.h"
#include "replication/util/address.h"
#include "replication/util/error_reply.h"
#include "wal/base/minmax.h"
#include "wal/base/service/clock.h"
#include "wal/base/thread.h"

#define RETRY_MS 100u /* after a round in which no remote worked; it grows up to RETRY_MAX_MS */
#define RETRY_MAX_MS 1000u
#define STOPPED_RETRY_MS 3000u
#define SILENCE_MIN_MS 2000u /* several heartbeats */

struct link_runner {
  dw_engine *e;
  char name[DW_LINK_NAME_BYTES];
  struct link_backlog *backlog;
  pthread_t thread;
  int wake_fd;
  atomic_bool stopping;

  /* Used by the thread */
  dw_link link;
  uint64_t generation; /* of `link` */
  struct link_report report;
  struct link_memory memory;
  atomic_uint *counted; /* the counter of `backlog` that includes this link, or NULL */

  pthread_mutex_t mu; /* guards the rest */
  struct link_report shown;
  char error[DW_LINK_ERROR_BYTES];
};

static void wake(void *runner) {
  (void)eventfd_write(((struct link_runner *)runner)->wake_fd, 1);
}

/* ---- status ---------------------------------------------------------------------------------------- */

static bool is_connected(const struct link_report *report) {
  return report->state >= DW_LINK_SNAPSHOT && report->state <= DW_LINK_STREAMING;
}

/* A link that leaves out some keys needs an operator, and falls behind with those keys. Requires mu. */
static struct link_report report_for_all_keys(const struct link_runner *r) {
  struct link_report report = r->report;
  if (!report.disagreement[0]) return report;
  if (is_connected(&report)) report.state = DW_LINK_STOPPED;
  report.merged_lsn = report.held_lsn;
  report.current_ns = r->shown.current_ns;
  return report;
}

/* `error` is the message of `rc`, or empty. Each change of it is logged once. */
static void publish(struct link_runner *r, int rc, const char *error) {
  const bool behind = link_report_is_behind(&r->report, env_mono_ns(engine_env(r->e)));
  atomic_uint *counter = behind && r->link.priority <= DW_LINK_LOW ? &r->backlog->behind[r->link.priority] : NULL;
  if (counter != r->counted) {
    if (counter) atomic_fetch_add(counter, 1);
    if (r->counted) atomic_fetch_sub(r->counted, 1);
    r->counted = counter;
  }
  pthread_mutex_lock(&r->mu);
  const bool is_new = strncmp(r->error, error, sizeof r->error - 1) != 0;
  const struct link_report shown = r->shown = report_for_all_keys(r);
  if (is_new) snprintf(r->error, sizeof r->error, "%.*s", (int)sizeof r->error - 1, error);
  pthread_mutex_unlock(&r->mu);
  if (is_new && error[0])
    engine_log(r->e, rc == DW_STALE ? DW_LOG_INFO : DW_LOG_WARN, "link %s %s: %s", r->name,
               shown.state == DW_LINK_STOPPED ? "has stopped" : "is not connected", error);
}

void link_runner_describe(struct link_runner *r, dw_link *l) {
  pthread_mutex_lock(&r->mu);
  const struct link_report report = r->shown;
  if (!l->paused) memcpy(l->error, r->error, sizeof l->error);
  pthread_mutex_unlock(&r->mu);
  if (!l->paused) l->state = report.state;
  memcpy(l->remote_cluster, report.source, sizeof l->remote_cluster);
  l->remote_lsn = report.merged_lsn;
  l->lag_commits = report.end_lsn - least(report.merged_lsn, report.end_lsn);
  l->lag_ms = link_report_lag_ms(&report, env_mono_ns(engine_env(r->e)));
  l->received_changes = report.changes;
  l->received_bytes = report.bytes;
  l->connections = report.connections;
  l->snapshots = report.snapshots;
  l->clock_offset_ms = report.clock_offset_ms;
  l->diverged = report.has_diverged;
}

/* ---- one connection -------------------------------------------------------------------------------- */

/* The puller sends each message as DW.LINK PULL <message>. The source answers with any number of bulk strings, one for
 * each message. */
static const struct reply_limits limits = {
    .dialect = REPLY_STRINGS, .line_bytes = 2048, .length = LINK_MESSAGE_MAX_BYTES, .reply_bytes = UINT64_MAX};

struct session {
  uint64_t prefetch_ns;
  struct link_runner *runner;
  struct link_puller *puller;
  struct link_socket socket;
  struct buf request;
  bool has_replies; /* the puller had no room for the rest of the input */
  bool logging_in;  /* requests wait for the answer, because a node accepts only short commands before it */
};

static int send_requests(struct session *c) {
  int rc = DW_OK;
  while (!c->logging_in && (rc = link_puller_request(c->puller, &c->request)) == DW_OK) {
    const dw_bytes words[] = {{"DW.LINK", 7}, {"PULL", 4}, link_bytes_of(&c->request)};
    rc = resp_request_append(&c->socket.io.out, words, 3);
    if (rc) return rc;
  }
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static int take_error(struct session *c, dw_bytes error) {
  char text[DW_LINK_ERROR_BYTES];
  reply_copy_printable(text, sizeof text, error);
  if (error_reply_parse(error.data, error.size).needs_operator) c->runner->report.state = DW_LINK_STOPPED;
  return dw_fail(DW_IO, "the remote node answered: %s", text);
}

static int next_reply(uint8_t *data, size_t n, struct scanned_reply *reply) {
  const int rc = reply_scan(&(struct reply_scan){0}, &limits, data, n, reply);
  const bool no_message = rc == DW_OK && data[0] == '$' && (reply->kind == '_' || !reply->text.size);
  if (rc != DW_CORRUPT && !no_message) return rc;
  return dw_fail(DW_CORRUPT, "the answer is not a link message; check that the address is the Redis port (--resp) of a "
                             "dabbawal node");
}

static int take_replies(struct session *c, uint64_t now) {
  struct buf *in = &c->socket.io.in;
  struct scanned_reply reply;
  size_t used = 0;
  int rc = DW_OK;
  while (rc == DW_OK && used < in->len && link_puller_wants_input(c->puller) &&
         (rc = next_reply(in->data + used, in->len - used, &reply)) == DW_OK) {
    used += reply.size;
    if (reply.kind == '$')
      rc = link_puller_receive(c->puller, reply.text.data, reply.text.size, now);
    else if (reply.kind == '+' && c->logging_in)
      c->logging_in = false;
    else
      rc = take_error(c, reply.text);
  }
  if (used) buf_consume(in, used);
  c->has_replies = rc == DW_OK && in->len;
  if (!in->len && in->cap > (1u << 20)) buf_free(in);
  return rc == DW_WOULD_BLOCK ? DW_OK : rc;
}

static uint64_t yield_until_ns(const struct link_runner *r, uint64_t now) {
  unsigned behind = 0;
  for (unsigned i = 0; i <= DW_LINK_LOW; i++) behind |= (unsigned)(atomic_load(&r->backlog->behind[i]) > 0) << i;
  return is_connected(&r->report) ? link_yield_until_ns(r->link.priority, behind, now) : 0;
}

/* A link that does not receive fills the TCP window, which stops the source and frees the network for other links. */
static int turn(struct session *c) {
  struct link_runner *r = c->runner;
  const uint64_t now = env_mono_ns(engine_env(r->e)),
                 silence_ms = greatest(engine_options(r->e)->peer_timeout_ms, SILENCE_MIN_MS);
  uint64_t due_ns;
  if (now >= c->prefetch_ns) { /* the remote cluster's next primary is one of these */
    c->prefetch_ns = now + DNS_PREFETCH_MS * NS_PER_MS;
    dns_prefetch(r->link.remotes);
  }
  int rc = link_puller_step(c->puller, now, &due_ns);
  if (rc || (rc = send_requests(c))) return rc;
  if (is_connected(&r->report) && !r->report.cannot_merge) publish(r, DW_OK, r->report.disagreement);
  const uint64_t yield_ns = yield_until_ns(r, now);
  const bool receives = !yield_ns && link_puller_wants_input(c->puller);
  if (!receives) c->socket.heard_ns = now;
  if (receives && c->has_replies) return take_replies(c, now);
  rc = link_socket_wait(&c->socket, receives, yield_ns ? least(yield_ns, due_ns) : due_ns);
  if (rc == DW_OK && now > c->socket.heard_ns + silence_ms * NS_PER_MS)
    rc = dw_fail(DW_TIMEOUT, "the remote node has sent nothing for %.1f s", (double)silence_ms / 1000);
  if (rc == DW_OK) return take_replies(c, env_mono_ns(engine_env(r->e)));
  const struct dw_message why = dw_error_keep();
  const int said = take_replies(c, env_mono_ns(engine_env(r->e))); /* the remote's last words explain more */
  return said ? said : dw_fail_again(rc, &why);
}

/* Returns when the connection has failed, or the runner stops. */
static int run_connection(struct link_runner *r, const char *address, unsigned round) {
  struct session c = {.runner = r};
  r->report.state = DW_LINK_CONNECTING;
  int rc = link_puller_create(
      &(struct link_puller_options){r->e, r->name, &r->report, &r->memory, &r->backlog->mesh, wake, r}, &c.puller);
  if (rc) return rc;
  rc = link_socket_open(&c.socket, r->e, &r->link, address, round, r->wake_fd);
  c.logging_in = c.socket.io.out.len > 0;
  while (rc == DW_OK && !atomic_load(&r->stopping)) rc = turn(&c);
  if (rc == DW_NO_SPACE) /* this node's own disk is full; a remote's errors have other codes */
    r->report.state = DW_LINK_STOPPED;
  else
    dw_fail_prefix(rc, "%s", address);
  const struct dw_message why = dw_error_keep();
  link_puller_destroy(c.puller);
  link_socket_close(&c.socket);
  buf_free(&c.request);
  return dw_fail_again(rc, &why);
}

/* ---- the thread ------------------------------------------------------------------------------------ */

static bool settings_changed(struct link_runner *r) {
  struct link_place place;
  return link_place_find(r->e, r->name, &place) != DW_OK || place.generation != r->generation;
}

/* Tries each remote once, and returns true if one of them worked for a while. The error that is shown comes from the
 * remote that got furthest, because the remote's followers always refuse. */
static bool try_remotes(struct link_runner *r, unsigned round) {
  char address[ADDRESS_BYTES];
  struct dw_message why = {0};
  bool stopped = false;
  int shown_rc = DW_READ_ONLY;
  for (const char *list = r->link.remotes; address_next(&list, address) && !atomic_load(&r->stopping);) {
    const uint64_t connections = r->report.connections;
    const int rc = run_connection(r, address, round);
    const struct dw_message failure = dw_error_keep();
    const bool stops = r->report.state == DW_LINK_STOPPED, worked = r->report.connections != connections;
    if (!stops) r->report.state = DW_LINK_CONNECTING;
    if (atomic_load(&r->stopping) || settings_changed(r)) {
      publish(r, DW_OK, "");
      return true;
    }
    if (worked) {
      publish(r, rc, failure.text);
      return !r->report.cannot_merge;
    }
    if (stops || (!stopped && (shown_rc == DW_READ_ONLY || rc == DW_STALE))) {
      why = failure;
      shown_rc = rc;
    }
    stopped = stopped || stops;
  }
  r->report.state = stopped ? DW_LINK_STOPPED : DW_LINK_CONNECTING;
  publish(r, shown_rc, why.text);
  return false;
}

static void rest(struct link_runner *r, unsigned ms) {
  eventfd_t wakes;
  (void)eventfd_read(r->wake_fd, &wakes);
  if (!atomic_load(&r->stopping) && !settings_changed(r))
    (void)poll(&(struct pollfd){.fd = r->wake_fd, .events = POLLIN}, 1, (int)ms);
}

static void *run(void *arg) {
  struct link_runner *r = arg;
  for (unsigned round = 0, retry_ms = RETRY_MS; !atomic_load(&r->stopping); round++) {
    struct link_place place;
    if (link_settings_find(r->e, r->name, &r->link, &place)) {
      sleep_ms(RETRY_MS); /* it was removed, and the service is about to stop this runner */
      continue;
    }
    r->generation = place.generation;
    const bool worked = r->link.paused || try_remotes(r, round);
    retry_ms = worked ? RETRY_MS : (unsigned)least(retry_ms + retry_ms / 2, RETRY_MAX_MS);
    if (worked && r->memory.wanted.len && !r->link.paused) continue;
    rest(r, r->report.state == DW_LINK_STOPPED ? STOPPED_RETRY_MS : r->link.paused ? RETRY_MAX_MS : retry_ms);
  }
  /* The slow clock of a source that is gone must not hold up expiries. */
  if (link_place_find(r->e, r->name, &(struct link_place){0}) == DW_NOT_FOUND)
    merge_forget_time(r->e, merge_cluster_id(r->report.source, strlen(r->report.source)));
  r->report.state = DW_LINK_CONNECTING;
  publish(r, DW_OK, "");
  return NULL;
}

static void runner_free(struct link_runner *r) {
  if (r->wake_fd >= 0) close(r->wake_fd);
  pthread_mutex_destroy(&r->mu);
  buf_free(&r->memory.wanted);
  free(r);
}

int link_runner_start(dw_engine *e, const char *name, struct link_backlog *backlog, struct link_runner **out) {
  struct link_runner *r = calloc(1, sizeof *r);
  if (!r) return dw_fail_nomem(sizeof *r);
  r->e = e;
  r->backlog = backlog;
  r->memory.last_sequence = backlog->last_sequence;
  snprintf(r->name, sizeof r->name, "%s", name);
  r->report = r->shown = (struct link_report){.state = DW_LINK_CONNECTING, .current_ns = env_mono_ns(engine_env(r->e))};
  pthread_mutex_init(&r->mu, NULL);
  r->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  const int rc =
      r->wake_fd < 0 ? dw_fail_errno(errno, "cannot create an eventfd") : thread_start(&r->thread, run, r, "dw-link");
  if (rc)
    runner_free(r);
  else
    *out = r;
  return rc;
}

void link_runner_wake(struct link_runner *r) {
  wake(r);
}

const char *link_runner_name(const struct link_runner *r) {
  return r->name;
}

void link_runner_stop(struct link_runner *r) {
  atomic_store(&r->stopping, true);
  wake(r);
  pthread_join(r->thread, NULL);
  r->backlog->last_sequence = greatest(r->backlog->last_sequence, r->memory.last_sequence);
  runner_free(r);
}
