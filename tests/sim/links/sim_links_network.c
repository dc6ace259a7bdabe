/* The connections between linked clusters, and the operator who adds the links. A message takes 35 to 75 ms. A cut
 * holds messages back, so they can arrive much later, even after their sender has lost the commits in them. */
#include <stdlib.h>

#include "engine/core/internal.h"
#include "replication/links/link_settings.h"
#include "tests/sim/links/sim_links.h"

#define RETRY_NS (100 * MS)

dw_bytes group_prefix(unsigned groups) {
  return groups == BOTH_GROUPS ? (dw_bytes){"k", 1} : (dw_bytes){groups == 1 ? "ka" : "kb", 2};
}

/* ---- messages -------------------------------------------------------------------------------------- */

static void send_message(struct linked_link *l, struct message **queue, struct buf *bytes) {
  struct linked_world *w = l->to->w;
  struct message *m = malloc(sizeof *m);
  *m = (struct message){.arrives = w->now + l->delay_ns, .bytes = *bytes};
  w->hash = mix64(w->hash ^ hash64(bytes->data, bytes->len));
  *bytes = (struct buf){0};
  while (*queue) queue = &(*queue)->next;
  *queue = m;
}

static bool has_arrived(const struct linked_link *l, const struct message *m) {
  return m && greatest(m->arrives, l->cut_until) <= l->to->w->now;
}

static void drop_first(struct message **queue) {
  struct message *m = *queue;
  *queue = m->next;
  buf_free(&m->bytes);
  free(m);
}

static void end_source(struct linked_link *l) {
  link_source_destroy(l->source);
  l->source = NULL;
  l->answering = false;
}

void link_disconnect(struct linked_link *l) {
  end_source(l);
  link_puller_destroy(l->puller);
  l->puller = NULL;
  while (l->requests) drop_first(&l->requests);
  while (l->answers) drop_first(&l->answers);
  l->report.state = DW_LINK_CONNECTING;
  l->retry_at = l->to->w->now + RETRY_NS;
}

void links_primary_stops(struct cluster *c) {
  for (struct linked_link *l = c->w->links; l < c->w->links + c->w->links_n; l++) {
    if (l->to == c) link_disconnect(l);
    if (l->from == c) end_source(l);
  }
}

/* ---- the operator ---------------------------------------------------------------------------------- */

static void changed(void *link, int rc, dw_lsn lsn) {
  struct linked_link *l = link;
  (void)rc, (void)lsn;
  free(l->change);
  l->change = NULL;
}

static void begin_change(struct linked_link *l, enum link_action action, struct link_change *change) {
  const dw_bytes prefix = group_prefix(l->groups);
  const dw_link_options o = {
      .remotes = "127.0.0.1:1", .prefixes = &prefix, .prefix_count = 1, .bytes_per_s = l->bytes_per_s};
  links_trace(l->to->w, l->to, "link %s is %s", l->name, action == LINK_ADD ? "added" : "removed");
  MUST(l->to, link_change_init(change, action, l->name, &o));
}

static void change_link(struct linked_link *l, enum link_action action) {
  if (l->change || !cluster_engine(l->to)) return;
  l->change = malloc(sizeof *l->change);
  begin_change(l, action, l->change);
  MUST(l->to, conditional_write_async(cluster_engine(l->to), NULL, NULL,
                                      &(struct conditional_write){link_change_decide, l->change}, true, changed, l));
}

void link_replace(struct linked_link *l) {
  l->to->w->removed_link = true;
  change_link(l, LINK_REMOVE);
}

void link_add_now(struct linked_link *l) {
  struct link_change change;
  begin_change(l, LINK_ADD, &change);
  cluster_write_now(l->to, link_change_decide, &change);
}

static int remove_if_present(void *change, struct write_view *v, dw_batch *out) {
  const int rc = link_change_decide(change, v, out);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

void link_remove_now(struct linked_link *l) {
  struct link_change change;
  if (l->change) cluster_stop(l->to, CLEAN_STOP);
  link_disconnect(l);
  cluster_secure(l->to);
  begin_change(l, LINK_REMOVE, &change);
  cluster_write_now(l->to, remove_if_present, &change);
}

void links_declare_now(struct cluster *in, struct cluster *replacement) {
  dw_merge_status status;
  MUST(replacement, dw_merge_get_status(cluster_engine(replacement), &status));
  links_trace(in->w, in, "the present %s is declared the replacement", status.name);
  cluster_write_now(in, merge_decide_replace, &(struct merge_replacement){status.name, status.incarnation});
}

/* The operator declares a restored or rebuilt source the replacement once a link has refused it. */
static void fail(struct linked_link *l) {
  struct linked_world *w = l->to->w;
  const bool has_stopped = l->report.state == DW_LINK_STOPPED;
  const bool is_stranger =
      strstr(dw_last_error(), "another cluster has the name") || strstr(dw_last_error(), "was restored with");
  const bool is_unlinked = l->from->was_unlinked && strstr(dw_last_error(), "has unlinked");
  links_trace(w, l->to, "link %s: %s", l->name, dw_last_error());
  if (has_stopped && !links_change_rules(w) && !w->changed_family && !w->split_home && !is_unlinked &&
      !(is_stranger && (l->from == &w->twin || l->from->was_replaced)))
    links_violation(w, l->to, "links keep running", "link %s has stopped: %s", l->name, dw_last_error());
  link_disconnect(l);
  if (has_stopped && is_stranger && l->from != &w->twin && cluster_engine(l->from)) {
    cluster_secure(l->to);
    links_declare_now(l->to, l->from);
  }
  l->is_refused |= has_stopped && is_stranger && l->from == &w->twin;
}

/* ---- the two ends ---------------------------------------------------------------------------------- */

static void connect_link(struct linked_link *l) {
  const struct link_puller_options o = {.engine = cluster_engine(l->to),
                                        .name = l->name,
                                        .report = &l->report,
                                        .memory = &l->memory,
                                        .mesh = &l->to->primary->mesh};
  if (l->to->unlinked & l->groups) return;
  if (!o.engine || !cluster_engine(l->from) || greatest(l->retry_at, l->cut_until) > l->to->w->now) return;
  l->retry_at = l->to->w->now + RETRY_NS;
  const int rc = link_puller_create(&o, &l->puller);
  if (rc == DW_NOT_FOUND) change_link(l, LINK_ADD);
  if (rc == DW_OK) MUST(l->from, link_source_create(cluster_engine(l->from), NULL, NULL, &l->source));
}

/* Older releases send no time. Half of the seeds do the same, so that the merge rules still meet wrong clocks. */
static void drop_time(struct linked_link *l, struct buf *message) {
  struct buf without = {0};
  struct link_message m;
  MUST(l->from, link_message_decode(message->data, message->len, &m));
  if (!m.time.ms) return;
  m.time = (struct linked_time){0};
  MUST(l->from, link_message_encode(&m, &without));
  buf_free(message);
  *message = without;
}

static void run_source(struct linked_link *l) {
  const uint64_t now_ns = cluster_mono_ns(l->from);
  struct buf out = {0};
  if (!l->answering && has_arrived(l, l->requests)) {
    link_source_request(l->source, l->requests->bytes.data, l->requests->bytes.len, now_ns);
    drop_first(&l->requests);
  }
  const int rc = link_source_next(l->source, now_ns, &out);
  l->answering = rc != DW_NOT_FOUND;
  if (out.len && !links_send_time(l->from->w)) drop_time(l, &out);
  if (out.len) send_message(l, &l->answers, &out);
  buf_free(&out);
  if (rc == DW_CLOSED) end_source(l);
}

/* The model credits a snapshot's commits to the last welcome. So that waits for the writes of the old connection. */
static bool may_receive(struct linked_link *l) {
  struct link_message m;
  if (!has_arrived(l, l->answers) || !link_puller_wants_input(l->puller)) return false;
  MUST(l->to, link_message_decode(l->answers->bytes.data, l->answers->bytes.len, &m));
  if (m.type != LINK_WELCOME && !(m.type == LINK_CHANGES && l->is_partial)) return true;
  if (cluster_engine(l->to)->writers.queue.head) return false;
  l->snapshot = model_find_commit(l->from, &m.position);
  if (m.type == LINK_CHANGES) return true;
  l->is_partial = m.disagreement.size != 0;
  links_trace(l->to->w, l->to, "link %s %s at LSN %llu", l->name,
              m.flags & LINK_HAS_POSITION ? "continues" : "takes a snapshot", (unsigned long long)m.position.lsn);
  l->to->w->stats->linked_snapshots += !(m.flags & LINK_HAS_POSITION);
  return true;
}

static int run_puller(struct linked_link *l) {
  const uint64_t now_ns = cluster_mono_ns(l->to);
  struct buf out = {0};
  uint64_t due_ns;
  int rc = DW_OK;
  for (; rc == DW_OK && may_receive(l); drop_first(&l->answers)) {
    rc = link_puller_receive(l->puller, l->answers->bytes.data, l->answers->bytes.len, now_ns);
    if (rc == DW_OK && rng_percent(&l->to->w->r_schedule, 50)) rc = link_puller_step(l->puller, now_ns, &due_ns);
  }
  if (rc == DW_OK) rc = link_puller_step(l->puller, now_ns, &due_ns);
  if (rc) return rc;
  while ((rc = link_puller_request(l->puller, &out)) == DW_OK) send_message(l, &l->requests, &out);
  buf_free(&out);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

void link_turn(struct linked_link *l) {
  if (!l->puller) connect_link(l);
  if (l->source) run_source(l);
  if (!l->puller) return;
  if (run_puller(l))
    fail(l);
  else if (!l->source && !l->answers)
    link_disconnect(l);
}
