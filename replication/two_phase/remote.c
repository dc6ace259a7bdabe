/* See remote.h. */
#include "replication/two_phase/remote.h"

#include <stdio.h>

#include "replication/client/node_info.h"
#include "replication/client/primary_search.h"
#include "replication/client/reply_scan.h"
#include "replication/client/request.h"
#include "replication/net/dns_cache.h"
#include "replication/two_phase/remote_list.h"
#include "replication/util/address.h"
#include "replication/util/error_reply.h"
#include "wal/base/minmax.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define SILENT_NODE_MS 3000u /* after which the next address is tried */
#define NODES_FRESH_MS 1000u

static const struct reply_limits limits = {
    .dialect = REPLY_RESP2, .line_bytes = 65536, .length = 256u << 20, .reply_bytes = 256u << 20};

void remote_sleep_until(uint64_t until_ms) {
  for (uint64_t now; (now = monotonic_ms()) < until_ms;) sleep_ms(until_ms - now);
}

void remote_disconnect(struct remote *r) {
  if (!r->connected) return;
  const struct dw_message why = dw_error_keep();
  link_socket_close(&r->socket);
  r->connected = r->lacks_followers = false;
  r->consumed = 0;
  (void)dw_fail_again(DW_IO, &why);
}

static int leave_node(struct remote *r, int rc) {
  remote_disconnect(r);
  r->turn++;
  dw_fail_prefix(rc, "%s", r->address);
  return rc;
}

/* ---- requests and replies -------------------------------------------------------------------------- */

static int wait_for_node(struct remote *r, uint64_t deadline_ms) {
  const uint64_t now = monotonic_ms();
  if (r->stopping && atomic_load(r->stopping)) return dw_fail(DW_CLOSED, "the engine is closing");
  const size_t before = r->socket.io.in.len;
  const int rc = link_socket_wait(&r->socket, true, least(deadline_ms, now + 1000) * NS_PER_MS);
  if (r->socket.io.in.len > before) return DW_OK; /* the node's last words explain more than the error */
  if (rc) return DW_IO;
  return now < deadline_ms ? DW_OK : dw_fail(DW_TIMEOUT, "the node did not answer in time");
}

int remote_send(struct remote *r, const struct words *w) {
  const int rc = resp_request_append(&r->socket.io.out, w->at, w->count);
  if (rc) remote_disconnect(r); /* earlier commands of a pipeline may be in the buffer */
  return rc;
}

int remote_flush(struct remote *r, uint64_t deadline_ms) {
  int rc = link_socket_wait(&r->socket, false, 0) ? DW_IO : DW_OK;
  while (rc == DW_OK && connection_has_unsent(&r->socket.io)) {
    const uint64_t now = monotonic_ms();
    rc = now < deadline_ms ? wait_for_node(r, now + 1) : dw_fail(DW_TIMEOUT, "the node does not accept the request");
    if (rc == DW_TIMEOUT && now < deadline_ms) rc = DW_OK;
  }
  return rc ? leave_node(r, rc) : DW_OK;
}

static int error_of(dw_bytes reply) {
  char line[400];
  reply_copy_printable(line, sizeof line, reply);
  return error_reply_attach(dw_fail(error_reply_parse(reply.data, reply.size).rc, "%s", line), reply.data, reply.size);
}

int remote_receive(struct remote *r, uint64_t deadline_ms, dw_bytes *reply) {
  struct buf *in = &r->socket.io.in;
  struct reply_scan scan = {0};
  struct scanned_reply p = {.text = {"", 0}};
  int rc;
  if (r->consumed && r->consumed >= in->len / 2) {
    buf_consume(in, r->consumed);
    r->consumed = 0;
  }
  do {
    rc = in->len ? reply_scan(&scan, &limits, in->data + r->consumed, in->len - r->consumed, &p) : DW_WOULD_BLOCK;
  } while (rc == DW_WOULD_BLOCK && (rc = wait_for_node(r, deadline_ms)) == DW_OK);
  if (rc == DW_CORRUPT)
    rc = dw_fail(DW_IO, "the reply is malformed or too large; check that the address is the Redis port (--resp) of a "
                        "dabbawal node");
  if (rc) return leave_node(r, rc);
  *reply = p.text;
  r->consumed += p.size;
  if (p.kind == '_') return dw_fail(DW_NOT_FOUND, "the reply is null");
  if (p.kind != '-') return DW_OK;
  rc = error_of(*reply);
  if (rc == DW_READ_ONLY || rc == DW_FENCED || rc == DW_IO || rc == DW_UNSUPPORTED) return leave_node(r, rc);
  if (rc == DW_WRONG_SHARD) return leave_node(r, rc); /* a shard's former primary says MOVED, and then disconnects */
  dw_fail_prefix(rc, "%s", r->address);
  return rc;
}

int remote_send_step(struct remote *r, const struct prepared_step *s) {
  const bool asks = s->action == PREPARED_DECISION || s->action == PREPARED_CONFIRM;
  struct words w = {0};
  char participant[12];
  words_add(&w, asks ? "DW.DECISION" : s->action == PREPARED_COMMIT ? "DW.COMMIT" : "DW.ABORT");
  w.at[w.count++] = (dw_bytes){s->id.bytes, sizeof s->id.bytes};
  if (asks) words_add(&w, s->decider);
  if (s->action == PREPARED_CONFIRM) {
    snprintf(participant, sizeof participant, "%u", s->participant);
    words_add(&w, "CONFIRM");
    words_add(&w, participant);
  }
  if (s->flags & DW_PREPARED_ACCEPT_RISK) words_add(&w, "ACCEPTRISK");
  return remote_send(r, &w);
}

static bool is_text(dw_bytes b, const char *text) {
  return b.size == strlen(text) && memcmp(b.data, text, b.size) == 0;
}

int remote_receive_step(struct remote *r, uint64_t deadline_ms, struct prepared_step *s) {
  dw_bytes reply = {"", 0};
  const int rc = remote_receive(r, deadline_ms, &reply);
  r->lacks_followers |= r->connected && (rc == DW_NOT_ENOUGH_FOLLOWERS || rc == DW_TIMEOUT);
  s->state = DW_TXN_UNKNOWN;
  for (dw_txn_state state = DW_TXN_PREPARED; rc == DW_OK && state <= DW_TXN_FORGOTTEN; state++)
    if (is_text(reply, dw_txn_state_name(state))) s->state = state;
  return rc;
}

/* ---- connecting ------------------------------------------------------------------------------------ */

static void take_gap_and_time(struct remote *r, dw_bytes info) {
  r->gap_epoch = node_info_number(info, "dw_gap_epoch");
  r->time_offset_ms = node_info_time_offset(info, monotonic_ms());
}

static int take_info(struct remote *r, dw_bytes info) {
  char cluster[sizeof r->cluster];
  node_info_text(info, "master_replid", cluster, sizeof cluster);
  r->epoch = node_info_number(info, "dw_epoch");
  take_gap_and_time(r, info);
  if (strlen(cluster) != sizeof cluster - 1) return dw_fail(DW_IO, "the node does not report a cluster id");
  const enum node_standing standing = node_info_standing(info, r->cluster, r->min_epoch);
  if (standing == NODE_IN_OTHER_CLUSTER)
    return dw_fail(DW_READ_ONLY,
                   "the node is in cluster %s instead of %s; the address is wrong, or the cluster was restored from a "
                   "backup",
                   cluster, r->cluster);
  remote_list_from_info(info, r->nodes);
  r->nodes_ms = monotonic_ms();
  if (standing == NODE_IS_FOLLOWER) return dw_fail(DW_READ_ONLY, "the node is not the primary");
  if (standing == NODE_IS_REPLACED) return dw_fail(DW_READ_ONLY, "another node has replaced this one as the primary");
  return DW_OK;
}

int remote_send_info(struct remote *r) {
  return remote_send(r, &(struct words){2, {{"INFO", 4}, {"replication", 11}}});
}

int remote_receive_gap(struct remote *r, uint64_t deadline_ms) {
  dw_bytes reply = {"", 0};
  const int rc = remote_receive(r, deadline_ms, &reply);
  if (rc == DW_OK) take_gap_and_time(r, reply);
  return rc;
}

int remote_refresh(struct remote *r, uint64_t deadline_ms) {
  dw_bytes reply = {"", 0};
  if (monotonic_ms() < r->nodes_ms + NODES_FRESH_MS) return DW_OK;
  int rc = remote_send_info(r);
  if (rc == DW_OK) rc = remote_receive(r, deadline_ms, &reply);
  return rc == DW_OK && (rc = take_info(r, reply)) ? leave_node(r, rc) : rc;
}

/* It tries MULTI now, because a node of an earlier release runs the commands that follow a refused first MULTI. */
static int greet(struct remote *r, uint64_t deadline_ms) {
  char requests[80];
  dw_bytes reply = {"", 0};
  const int n = snprintf(requests, sizeof requests, "MULTI\r\nDISCARD\r\nINFO replication\r\n");
  int rc = r->socket.io.out.len ? remote_receive(r, deadline_ms, &reply) : DW_OK; /* the login */
  if (rc == DW_OK) rc = buf_append(&r->socket.io.out, requests, (size_t)n);
  if (rc == DW_OK && r->database)
    rc = buf_append(&r->socket.io.out, requests,
                    (size_t)snprintf(requests, sizeof requests, "SELECT %u\r\n", r->database));
  for (int i = 0; rc == DW_OK && i < 3; i++) rc = remote_receive(r, deadline_ms, &reply);
  if (rc == DW_OK && (rc = take_info(r, reply))) return leave_node(r, rc);
  return rc || !r->database ? rc : remote_receive(r, deadline_ms, &reply);
}

static int try_address(struct remote *r, const char *address, unsigned round, uint64_t deadline_ms) {
  reply_copy_printable(r->address, sizeof r->address, (dw_bytes){address, strlen(address)});
  r->connected = true;
  r->connections++;
  int rc = link_socket_connect(&r->socket, env_posix(), &r->login, address, round, r->wake_fd);
  if (rc) return leave_node(r, rc);
  rc = greet(r, least(deadline_ms, monotonic_ms() + SILENT_NODE_MS));
  if (rc && r->connected) {
    remote_disconnect(r);
    r->turn++;
  }
  return rc;
}

struct attempt {
  struct remote *remote;
  uint64_t deadline_ms;
};

static int ask_seed(void *arg, struct primary_search *search) {
  const struct attempt *a = arg;
  char address[ADDRESS_BYTES];
  const char *list = a->remote->addresses;
  for (size_t i = 0; i <= search->seed; i++) (void)address_next(&list, address);
  const int rc = try_address(a->remote, address, (unsigned)(a->remote->turn / search->seeds), a->deadline_ms);
  search->give_up = monotonic_ms() >= a->deadline_ms;
  return rc;
}

int remote_connect(struct remote *r, uint64_t deadline_ms) {
  char address[ADDRESS_BYTES];
  dns_prefetch(r->addresses); /* the cluster's next primary is one of these */
  if (r->lacks_followers) (void)leave_node(r, DW_NOT_ENOUGH_FOLLOWERS);
  /* Nothing is outstanding, so an error or any input means that the node has given up on the connection. */
  if (r->connected && (link_socket_wait(&r->socket, true, 0) || r->socket.io.in.len > r->consumed))
    remote_disconnect(r);
  if (r->connected) return DW_OK;
  struct primary_search search = {.first = r->turn}; /* no hints: the login may go only to the given addresses */
  for (const char *list = r->addresses; address_next(&list, address);) search.seeds++;
  return primary_search_run(&search, ask_seed, &(struct attempt){r, deadline_ms});
}
