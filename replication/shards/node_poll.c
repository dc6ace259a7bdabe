/* See node_poll.h. */
#include "replication/shards/node_poll.h"

#include <stdio.h>

#include "engine/core/access.h"
#include "replication/client/reply_scan.h"
#include "replication/client/request.h"
#include "replication/util/error_reply.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define SILENT_MS 3000u   /* after which a node counts as failed */
#define GIVE_UP_MS 10000u /* after which a new connection is tried */
#define REFUSED_MS 5000u  /* between logins that fail, because each one costs the node a password hash */
#define RETRY_MS 200u     /* times the number of failures in a row */
#define RETRY_MAX_MS 800u

static const struct reply_limits limits = {
    .dialect = REPLY_RESP2, .line_bytes = 4096, .length = 2u << 20, .reply_bytes = 2u << 20};

void node_poll_close(struct node_poll *p) {
  if (p->is_open) link_socket_close(&p->socket);
  p->is_open = false;
  p->awaits = AWAITS_NOTHING;
  p->fetched = (struct map_hashes){0};
}

struct pollfd node_poll_descriptor(const struct node_poll *p) {
  if (!p->is_open) return (struct pollfd){.fd = -1};
  return (struct pollfd){.fd = p->socket.io.fd, .events = POLLIN | (connection_can_send(&p->socket.io) ? POLLOUT : 0)};
}

bool node_poll_has_finished(const struct node_poll *p) {
  return p->result->state != POLL_PENDING && p->awaits != AWAITS_MAP;
}

bool node_poll_is_answer(const struct node_poll *p, const struct poll_step *s) {
  const struct poll_reply *r = &p->result->report;
  if (s->needs == NEEDS_NO_ANSWER || (r->is_starting && s->needs != NEEDS_PRIMARY)) return false;
  return s->needs == NEEDS_CLEARED_NODE || (r->is_primary && !r->lacks_followers);
}

static void note_failure(struct node_poll *p, struct poll_step *s, const char *why) {
  p->result->state = POLL_FAILED;
  snprintf(p->result->error, sizeof p->result->error, "%s", why);
  s->has_news = true;
}

static int send_request(struct node_poll *p, const char *request, uint64_t now_ms) {
  p->asked_ms = now_ms;
  return buf_append(&p->socket.io.out, request, strlen(request));
}

static int ask(struct node_poll *p, const struct poll_step *s) {
  p->awaits = AWAITS_REPORT;
  if (!p->is_open) {
    const struct shard_login *l = &s->map->login;
    char dir[sizeof LINK_CREDENTIALS_DIR + sizeof l->credentials] = "";
    if (l->credentials[0]) snprintf(dir, sizeof dir, LINK_CREDENTIALS_DIR "/%s", l->credentials);
    p->is_open = true;
    p->is_refused = false;
    p->asked_ms = s->now_ms;
    const int rc =
        link_socket_connect(&p->socket, engine_env(s->e), &(struct link_login){engine_dir(s->e), dir, l->user},
                            p->result->address, p->failures, -1);
    if (rc) return rc;
    if (p->socket.io.out.len) p->awaits = AWAITS_LOGIN;
  }
  return send_request(p, "DW.SHARD POLL\r\n", s->now_ms);
}

/* The connection stays open, because the node may still be about to join. */
static int note_stranger(struct node_poll *p, struct poll_step *s, const char *why) {
  p->result->is_stranger = true;
  p->result->report = (struct poll_reply){.node_id = p->result->report.node_id};
  note_failure(p, s, why);
  return DW_OK;
}

static int send_map(struct node_poll *p, const struct poll_step *s) {
  struct buf map = {0};
  int rc = shard_map_encode(s->map, &map);
  if (rc == DW_OK)
    rc = resp_request_append(&p->socket.io.out, (dw_bytes[]){{"DW.SHARD", 8}, {"NOTICE", 6}, {map.data, map.len}}, 3);
  buf_free(&map);
  p->awaits = AWAITS_NOTICE;
  p->has_old_entry = false;
  p->fetched.entries = 0; /* the next poll shows whether it has learned */
  p->asked_ms = s->now_ms;
  return rc;
}

static int take_report(struct node_poll *p, struct poll_step *s, const struct scanned_reply *reply) {
  struct poll_reply r;
  if (reply->kind == '_') return note_stranger(p, s, "the node is not a shard");
  if (!poll_reply_parse(reply->text, &r)) return dw_fail(DW_IO, "the reply to DW.SHARD POLL is malformed");
  if (!hash128_eq(&r.deployment, &s->map->deployment) || strcmp(r.shard, s->entry->name) != 0)
    return note_stranger(p, s, "the node belongs to another shard or deployment");
  p->result->state = POLL_ANSWERED;
  p->result->report = r;
  p->result->is_stranger = false;
  p->failures = 0;
  s->has_news = true;
  if ((s->sends_map && r.served_slots) || (p->has_old_entry && r.hashes.entries == p->fetched.entries))
    return send_map(p, s);
  /* A report can be a second old, which is too old for a node that has just started. */
  const bool has_new_entries =
      !p->has_fetched || (r.hashes.entries != p->fetched.entries && r.hashes.entries != s->entries_hash);
  const bool has_new_slots = s->needs_slots && r.hashes.slots != p->fetched.slots;
  const bool may_fetch = s->fetch >= (r.is_primary ? FETCH_PRIMARYS_MAP : FETCH_ANY_MAP);
  if (!(may_fetch && (has_new_entries || has_new_slots)) && !node_poll_is_answer(p, s)) return DW_OK;
  p->awaits = AWAITS_MAP;
  p->fetched = r.hashes;
  p->has_fetched = true;
  return send_request(p, "DW.SHARD MAP\r\n", s->now_ms);
}

static int take_error(struct node_poll *p, struct poll_step *s, dw_bytes text) {
  char line[300];
  const struct error_reply error = error_reply_parse(text.data, text.size);
  reply_copy_printable(line, sizeof line, text);
  p->is_refused = error.needs_operator && p->awaits != AWAITS_NOTICE; /* the reports still show the second writer */
  if (p->is_refused || p->awaits == AWAITS_LOGIN) return dw_fail(DW_IO, "%s", line);
  if (p->awaits == AWAITS_REPORT) note_failure(p, s, line);
  p->awaits = AWAITS_NOTHING;
  p->fetched = (struct map_hashes){0};
  return DW_OK;
}

static int take_reply(struct node_poll *p, struct poll_step *s, const struct scanned_reply *reply) {
  if (reply->kind == '-') return take_error(p, s, reply->text);
  switch (p->awaits) {
  case AWAITS_LOGIN: p->awaits = AWAITS_REPORT; return DW_OK;
  case AWAITS_REPORT: p->awaits = AWAITS_NOTHING; return take_report(p, s, reply);
  case AWAITS_NOTICE: p->awaits = AWAITS_NOTHING; return DW_OK;
  case AWAITS_MAP:
    p->awaits = AWAITS_NOTHING;
    s->new_map.len = 0;
    return reply->kind == '$' ? buf_append(&s->new_map, reply->text.data, reply->text.size) : DW_OK;
  default: return dw_fail(DW_IO, "the node has sent a reply without a request");
  }
}

static int exchange(struct node_poll *p, struct poll_step *s) {
  struct buf *in = &p->socket.io.in;
  const int socket_rc = link_socket_wait(&p->socket, true, 0);
  const struct dw_message why = socket_rc ? dw_error_keep() : (struct dw_message){0};
  while (in->len) { /* the node's last words explain more than the socket's error */
    struct scanned_reply reply = {.text = {"", 0}};
    int rc = reply_scan(&(struct reply_scan){0}, &limits, in->data, in->len, &reply);
    if (rc == DW_WOULD_BLOCK) break;
    if (rc) return dw_fail(DW_IO, "the reply is malformed; the address must be the Redis port of a dabbawal node");
    if ((rc = take_reply(p, s, &reply))) return rc;
    buf_consume(in, reply.size);
  }
  return socket_rc ? dw_fail_again(socket_rc, &why) : DW_OK;
}

static bool is_due(const struct node_poll *p, const struct poll_step *s) {
  if (p->awaits != AWAITS_NOTHING || p->asked_ms >= s->round_ms) return false;
  if (p->is_open || !p->failures) return true;
  return s->now_ms - p->asked_ms >= (p->is_refused ? REFUSED_MS : least(p->failures * RETRY_MS, RETRY_MAX_MS));
}

void node_poll_step(struct node_poll *p, struct poll_step *s, bool has_events) {
  const bool asks = is_due(p, s);
  int rc = asks ? ask(p, s) : DW_OK;
  if (rc == DW_OK && p->is_open && (asks || has_events || p->socket.io.fd < 0)) rc = exchange(p, s);
  const uint64_t silent_ms = rc == DW_OK && p->awaits != AWAITS_NOTHING ? s->now_ms - p->asked_ms : 0;
  if (silent_ms >= SILENT_MS && p->result->state != POLL_FAILED) note_failure(p, s, "the node does not answer");
  if (silent_ms >= GIVE_UP_MS) rc = dw_fail(DW_TIMEOUT, "the node does not answer");
  if (rc == DW_OK) return;
  note_failure(p, s, dw_last_error());
  node_poll_close(p);
  p->failures++;
}
