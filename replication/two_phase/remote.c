/* See remote.h. */
#include "replication/two_phase/remote.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>

#include "replication/links/link_resp.h"
#include "replication/two_phase/remote_reply.h"
#include "replication/util/address.h"
#include "wal/base/env.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define SILENT_NODE_MS 3000u /* after which the next address is tried */
#define NODES_FRESH_MS 1000u
#define NS_PER_MS 1000000u

uint64_t remote_now_ms(void) {
  struct env *env = env_posix();
  return env->ops->mono_ns(env) / NS_PER_MS;
}

void remote_sleep_until(uint64_t until_ms) {
  for (uint64_t now; (now = remote_now_ms()) < until_ms;) (void)poll(NULL, 0, (int)(until_ms - now));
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
  const uint64_t now = remote_now_ms();
  if (r->stopping && atomic_load(r->stopping)) return dw_fail(DW_CLOSED, "the engine is closing");
  const size_t before = r->socket.in.len;
  const int rc = link_socket_wait(&r->socket, true, least(deadline_ms, now + 1000) * NS_PER_MS);
  if (r->socket.in.len > before) return DW_OK; /* the node's last words explain more than the error */
  if (rc) return DW_IO;
  return now < deadline_ms ? DW_OK : dw_fail(DW_TIMEOUT, "the node did not answer in time");
}

int remote_send(struct remote *r, const struct words *w) {
  const int rc = link_resp_array(&r->socket.out, w->at, w->count);
  if (rc) remote_disconnect(r); /* a part of the command may be in the buffer */
  return rc;
}

int remote_flush(struct remote *r, uint64_t deadline_ms) {
  int rc = link_socket_wait(&r->socket, false, 0) ? DW_IO : DW_OK;
  while (rc == DW_OK && link_socket_has_unsent(&r->socket)) {
    const uint64_t now = remote_now_ms();
    rc = now < deadline_ms ? wait_for_node(r, now + 1) : dw_fail(DW_TIMEOUT, "the node does not accept the request");
    if (rc == DW_TIMEOUT && now < deadline_ms) rc = DW_OK;
  }
  return rc ? leave_node(r, rc) : DW_OK;
}

int remote_receive(struct remote *r, uint64_t deadline_ms, dw_bytes *reply) {
  struct buf *in = &r->socket.in;
  struct remote_reply p = {0};
  int rc;
  if (r->consumed && r->consumed >= in->len / 2) {
    buf_consume(in, r->consumed);
    r->consumed = 0;
  }
  do {
    rc = in->len ? remote_reply_parse(&p, in->data + r->consumed, in->len - r->consumed) : DW_WOULD_BLOCK;
  } while (rc == DW_WOULD_BLOCK && (rc = wait_for_node(r, deadline_ms)) == DW_OK);
  if (rc) return leave_node(r, rc == DW_CORRUPT ? DW_IO : rc);
  *reply = (dw_bytes){in->data + r->consumed + p.text, p.bytes};
  r->consumed += p.size;
  if (p.kind == '_') return dw_fail(DW_NOT_FOUND, "the reply is null");
  if (p.kind != '-') return DW_OK;
  rc = remote_reply_error(*reply);
  if (rc == DW_READ_ONLY || rc == DW_FENCED || rc == DW_IO || rc == DW_UNSUPPORTED) return leave_node(r, rc);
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

static uint64_t number_in(dw_bytes info, const char *name) {
  char text[24];
  remote_reply_field(info, name, text, sizeof text);
  return strtoull(text, NULL, 10);
}

static void take_gap_and_time(struct remote *r, dw_bytes info) {
  const uint64_t cluster_ms = number_in(info, "dw_id_time_ms");
  r->gap_epoch = number_in(info, "dw_gap_epoch");
  r->time_offset_ms = cluster_ms ? cluster_ms - remote_now_ms() : 0;
}

static int take_info(struct remote *r, dw_bytes info) {
  char role[16], cluster[sizeof r->cluster];
  remote_reply_field(info, "role", role, sizeof role);
  remote_reply_field(info, "master_replid", cluster, sizeof cluster);
  r->epoch = number_in(info, "dw_epoch");
  take_gap_and_time(r, info);
  if (strlen(cluster) != sizeof cluster - 1) return dw_fail(DW_IO, "the node does not report a cluster id");
  if (r->cluster[0] && strcmp(cluster, r->cluster) != 0)
    return dw_fail(DW_READ_ONLY,
                   "the node is in cluster %s instead of %s; the address is wrong, or the cluster was restored from a "
                   "backup",
                   cluster, r->cluster);
  remote_reply_nodes(info, r->nodes);
  r->nodes_ms = remote_now_ms();
  if (strcmp(role, "master") != 0) return dw_fail(DW_READ_ONLY, "the node is not the primary");
  if (r->epoch < r->min_epoch) return dw_fail(DW_READ_ONLY, "another node has replaced this one as the primary");
  memcpy(r->cluster, cluster, sizeof cluster);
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
  if (remote_now_ms() < r->nodes_ms + NODES_FRESH_MS) return DW_OK;
  int rc = remote_send_info(r);
  if (rc == DW_OK) rc = remote_receive(r, deadline_ms, &reply);
  return rc == DW_OK && (rc = take_info(r, reply)) ? leave_node(r, rc) : rc;
}

/* It tries MULTI now, because a node of an earlier release runs the commands that follow a refused first MULTI. */
static int greet(struct remote *r, uint64_t deadline_ms) {
  char requests[80];
  dw_bytes reply = {"", 0};
  const int n = snprintf(requests, sizeof requests, "MULTI\r\nDISCARD\r\nINFO replication\r\n");
  int rc = r->socket.out.len ? remote_receive(r, deadline_ms, &reply) : DW_OK; /* the login */
  if (rc == DW_OK) rc = buf_append(&r->socket.out, requests, (size_t)n);
  if (rc == DW_OK && r->database)
    rc =
        buf_append(&r->socket.out, requests, (size_t)snprintf(requests, sizeof requests, "SELECT %u\r\n", r->database));
  for (int i = 0; rc == DW_OK && i < 3; i++) rc = remote_receive(r, deadline_ms, &reply);
  if (rc == DW_OK && (rc = take_info(r, reply))) return leave_node(r, rc);
  return rc || !r->database ? rc : remote_receive(r, deadline_ms, &reply);
}

static int try_address(struct remote *r, const char *address, unsigned round, uint64_t deadline_ms) {
  link_copy_printable(r->address, sizeof r->address, (dw_bytes){address, strlen(address)});
  r->connected = true;
  r->connections++;
  int rc = link_socket_connect(&r->socket, env_posix(), &r->login, address, round, r->wake_fd);
  if (rc) return leave_node(r, rc);
  rc = greet(r, least(deadline_ms, remote_now_ms() + SILENT_NODE_MS));
  if (rc && r->connected) {
    remote_disconnect(r);
    r->turn++;
  }
  return rc;
}

int remote_connect(struct remote *r, uint64_t deadline_ms) {
  char address[ADDRESS_BYTES];
  unsigned count = 0;
  if (r->lacks_followers) (void)leave_node(r, DW_NOT_ENOUGH_FOLLOWERS);
  /* Nothing is outstanding, so an error or any input means that the node has given up on the connection. */
  if (r->connected && (link_socket_wait(&r->socket, true, 0) || r->socket.in.len > r->consumed)) remote_disconnect(r);
  if (r->connected) return DW_OK;
  for (const char *list = r->addresses; address_next(&list, address);) count++;
  int rc = dw_fail(DW_INVALID, "give the HOST:PORT of at least one node");
  for (unsigned tried = 0; rc && tried < count && (!tried || remote_now_ms() < deadline_ms); tried++) {
    const char *list = r->addresses;
    for (unsigned i = 0; i <= r->turn % count; i++) (void)address_next(&list, address);
    rc = try_address(r, address, r->turn / count, deadline_ms);
  }
  return rc;
}
