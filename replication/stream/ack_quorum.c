/* The table of ack_quorum.h. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/stream/ack_quorum.h"
#include "replication/stream/acks/ack_voters.h"

void quorum_init(struct ack_quorum *q) {
  *q = (struct ack_quorum){0};
}

void quorum_free(struct ack_quorum *q) {
  free(q->followers);
  *q = (struct ack_quorum){0};
}

static struct quorum_follower *by_node(struct ack_quorum *q, uint64_t node_id) {
  for (size_t i = 0; i < q->count; i++)
    if (q->followers[i].node_id == node_id) return &q->followers[i];
  return NULL;
}

static struct quorum_follower *by_conn(struct ack_quorum *q, const void *conn) {
  for (size_t i = 0; conn && i < q->count; i++)
    if (q->followers[i].conn == conn) return &q->followers[i];
  return NULL;
}

static void forget(struct ack_quorum *q, struct quorum_follower *f) {
  *f = q->followers[--q->count];
}

static void bound_absent(struct ack_quorum *q) {
  for (;;) {
    size_t absent = 0;
    struct quorum_follower *oldest = NULL;
    for (size_t i = 0; i < q->count; i++) {
      struct quorum_follower *f = &q->followers[i];
      if (f->conn) continue;
      absent++;
      if (!oldest || f->last_seen_ns < oldest->last_seen_ns) oldest = f;
    }
    if (absent <= QUORUM_ABSENT) return;
    forget(q, oldest);
  }
}

static int add(struct ack_quorum *q, struct quorum_follower **out) {
  size_t connected = 0;
  for (size_t i = 0; i < q->count; i++) connected += q->followers[i].conn != NULL;
  if (connected >= QUORUM_MAX)
    return dw_fail(DW_NO_SPACE, "the limit of %u connected followers has been reached", QUORUM_MAX);
  if (q->count == q->cap) {
    size_t cap = q->cap ? 2 * q->cap : 8;
    struct quorum_follower *grown = realloc(q->followers, cap * sizeof *grown);
    if (!grown) return dw_fail_nomem(cap * sizeof *grown);
    q->followers = grown;
    q->cap = cap;
  }
  *out = &q->followers[q->count++];
  **out = (struct quorum_follower){0};
  return DW_OK;
}

/* A node that comes back may meet its old connection, which nobody has told to be dead, once. Two that share a data
 * directory's identity push each other out as fast as they can. */
#define RIVAL_ALIVE_NS 2000000000ull
#define RIVAL_FORGET_NS 60000000000ull
#define RIVAL_TURNS 3u

static bool is_copy(struct quorum_follower *f, uint64_t now_ns) {
  if (now_ns - f->last_seen_ns >= RIVAL_ALIVE_NS) return false;
  if (now_ns - f->rival_ns >= RIVAL_FORGET_NS) f->rivals = 0;
  f->rival_ns = now_ns;
  return ++f->rivals > RIVAL_TURNS;
}

int quorum_admit(struct ack_quorum *q, void *conn, const struct msg_hello *h, const char *address, uint64_t now_ns,
                 void **superseded) {
  *superseded = NULL;
  struct quorum_follower *f = by_node(q, h->node_id);
  bool same = f && hash128_eq(&f->incarnation, &h->incarnation);
  if (f && f->conn && f->conn != conn && !same)
    return dw_fail(DW_LOCKED,
                   "a follower with node id %llu and a different data directory is already connected from %s",
                   (unsigned long long)h->node_id, f->address);
  if (f && f->conn && f->conn != conn && is_copy(f, now_ns))
    return dw_fail(DW_LOCKED,
                   "two followers have node id %llu (the other is at %s) because a data directory was copied; stop the "
                   "copy and run 'dabbawal new-identity DIR' on it",
                   (unsigned long long)h->node_id, f->address);
  if (f && !f->conn) { /* an absent one needs a free place like a new one */
    size_t connected = 0;
    for (size_t i = 0; i < q->count; i++) connected += q->followers[i].conn != NULL;
    if (connected >= QUORUM_MAX)
      return dw_fail(DW_NO_SPACE, "the limit of %u connected followers has been reached", QUORUM_MAX);
  }
  if (!f) {
    int rc = add(q, &f);
    if (rc) return rc;
  }
  if (!same) *f = (struct quorum_follower){.node_id = h->node_id, .incarnation = h->incarnation};
  if (f->conn && f->conn != conn) *superseded = f->conn;
  f->conn = conn;
  f->delayed = h->member.delayed;
  f->state = DW_PEER_CONNECTING;
  f->staleness_ms = UINT64_MAX;
  f->last_seen_ns = f->came_ns = now_ns;
  snprintf(f->region, sizeof f->region, "%s", h->region);
  snprintf(f->address, sizeof f->address, "%s", address);
  return DW_OK;
}

static void cut(struct quorum_follower *f, dw_lsn lsn) {
  if (f->received > lsn) f->received = lsn;
  if (f->durable > lsn) f->durable = lsn;
  if (f->applied > lsn) f->applied = lsn;
}

void quorum_located(struct ack_quorum *q, void *conn, const struct position_decision *d) {
  struct quorum_follower *f = by_conn(q, conn);
  if (!f) return;
  if (d->kind != POSITION_REFUSE) cut(f, d->pos.lsn);
  if (d->kind == POSITION_REFUSE && d->code == DW_DIVERGED) forget(q, f);
}

void quorum_state(struct ack_quorum *q, void *conn, dw_peer_state state, uint64_t now_ns) {
  struct quorum_follower *f = by_conn(q, conn);
  if (!f) return;
  f->state = state;
  f->last_seen_ns = now_ns;
  if (state == DW_PEER_STREAMING) f->why[0] = '\0';
}

static bool rise(dw_lsn *mark, dw_lsn to) {
  if (to <= *mark) return false;
  *mark = to;
  return true;
}

bool quorum_marks(struct ack_quorum *q, void *conn, const struct msg_ack *m, uint64_t now_ns) {
  struct quorum_follower *f = by_conn(q, conn);
  if (!f) return false;
  f->last_seen_ns = now_ns;
  f->staleness_ms = m->staleness_ms;
  bool moved = rise(&f->received, m->received);
  moved |= rise(&f->durable, m->durable);
  moved |= rise(&f->applied, m->applied);
  return moved;
}

void quorum_ended(struct ack_quorum *q, const void *conn, enum link_end end, const char *why) {
  struct quorum_follower *f = by_conn(q, conn);
  if (!f) return;
  f->end = end;
  snprintf(f->why, sizeof f->why, "%s", why);
}

void quorum_gone(struct ack_quorum *q, void *conn, uint64_t now_ns) {
  struct quorum_follower *f = by_conn(q, conn);
  if (!f) return;
  f->conn = NULL;
  f->state = DW_PEER_DISCONNECTED;
  f->staleness_ms = UINT64_MAX;
  f->last_seen_ns = now_ns;
  bound_absent(q);
}

bool quorum_forget(struct ack_quorum *q, uint64_t node_id, const struct hash128 *incarnation) {
  struct quorum_follower *f = by_node(q, node_id);
  if (!f || !hash128_eq(&f->incarnation, incarnation)) return false;
  forget(q, f);
  return true;
}

/* ---- whose word counts ----------------------------------------------------------------------- */

void quorum_guest(struct ack_quorum *q, const void *conn, bool guest) {
  struct quorum_follower *f = by_conn(q, conn);
  if (!f || f->guest == guest) return;
  f->guest = guest;
  f->word = guest ? ACKS_IGNORED : ACKS_COUNTED; /* as one that is new, until it is judged */
  f->received = f->durable = f->applied = 0;
}

bool quorum_judge(struct ack_quorum *q, const struct peer_ids *ids, uint64_t now_ns) {
  bool changed = quorum_assign_voters(q, ids);
  q->peers = ids->named ? ids->count : 0;
  for (size_t i = 0; i < q->count; i++) {
    struct quorum_follower *f = &q->followers[i];
    enum ack_standing word =
        f->guest ? ACKS_IGNORED : peer_ids_ack_standing(ids, f->node_id, &f->incarnation, f->came_ns, now_ns);
    if (q->sets) word = quorum_member_standing(f, word);
    changed |= word != f->word;
    f->word = word;
    if (word == ACKS_COUNTED) f->told = false;
  }
  return changed;
}

bool quorum_open(const struct ack_quorum *q, const void *conn) {
  for (size_t i = 0; i < q->count; i++)
    if (q->followers[i].conn == conn) return q->followers[i].word == ACKS_UNDECIDED;
  return false;
}

const struct quorum_follower *quorum_untold(struct ack_quorum *q) {
  for (size_t i = 0; i < q->count; i++) {
    struct quorum_follower *f = &q->followers[i];
    if (f->word != ACKS_IGNORED || f->guest || f->learner || f->told || !f->conn) continue;
    f->told = true;
    return f;
  }
  return NULL;
}

/* ---- the sum ---------------------------------------------------------------------------------- */

/* Keeps the DW_MAX_ACKS highest in falling order. */
static void insert(dw_lsn mark[DW_MAX_ACKS], size_t have, dw_lsn lsn) {
  size_t at = have < DW_MAX_ACKS ? have : DW_MAX_ACKS;
  while (at && mark[at - 1] < lsn) {
    if (at < DW_MAX_ACKS) mark[at] = mark[at - 1];
    at--;
  }
  if (at < DW_MAX_ACKS) mark[at] = lsn;
}

void quorum_add_marks(const struct quorum_follower *f, struct ack_marks *out) {
  insert(out->mark[LEVEL_RECEIVED], out->known, f->received);
  insert(out->mark[LEVEL_DURABLE], out->known, f->durable);
  insert(out->mark[LEVEL_APPLIED], out->known, f->delayed ? 0 : f->applied);
  out->known += out->known < DW_MAX_ACKS;
}

void quorum_boil(const struct ack_quorum *q, struct ack_marks *out) {
  if (q->sets) {
    quorum_voter_marks(q, out);
    return;
  }
  *out = (struct ack_marks){0};
  for (size_t i = 0; i < q->count; i++) {
    const struct quorum_follower *f = &q->followers[i];
    if (f->guest) continue;
    bool there = quorum_is_streaming(f);
    if (there && f->word == ACKS_IGNORED) {
      out->unnamed++;
      out->unnamed_node = f->node_id;
    } else {
      out->connected += there;
    }
    if (f->word == ACKS_COUNTED) quorum_add_marks(f, out);
  }
  if (q->peers && out->connected > q->peers) out->connected = (uint32_t)q->peers;
}
