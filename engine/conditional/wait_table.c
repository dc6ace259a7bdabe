/* See wait_table.h. */
#include "engine/conditional/wait_table.h"

#include <stdlib.h>
#include <string.h>

#include "engine/store/store.h"
#include "wal/base/index/key_hash.h"
#include "wal/base/status.h"

/* It exists while it has entries. */
struct wait_queue {
  struct hash_link link; /* with the hash of the key alone */
  TAILQ_ENTRY(wait_queue) in_all, in_ready;
  TAILQ_HEAD(, awaited_key) entries;
  bool ready;
  uint8_t ns, kind;
  size_t key_n, group_n;
  uint8_t bytes[]; /* the key and the group */
};

void wait_table_init(struct wait_table *t) {
  *t = (struct wait_table){.queues = 0};
  pthread_mutex_init(&t->mu, NULL);
  TAILQ_INIT(&t->all);
  TAILQ_INIT(&t->ready);
}

void wait_table_free(struct wait_table *t) {
  pthread_mutex_destroy(&t->mu);
  hash_index_free(&t->by_key);
}

/* ---- queues; these functions require the lock ------------------------------------------------------ */

static bool same_bytes(const void *a, size_t a_n, const void *b, size_t b_n) {
  return a_n == b_n && (!a_n || memcmp(a, b, a_n) == 0);
}

/* Finds or creates the queue. NULL: out of memory. */
static struct wait_queue *queue_for(struct wait_table *t, const struct key_wait *w, const struct awaited_key *k) {
  const uint64_t hash = key_hash(k->data, k->n);
  struct wait_queue *q = hash_index_first(&t->by_key, hash);
  for (; q; q = hash_index_next(&q->link))
    if (q->ns == k->ns && q->kind == w->kind && same_bytes(q->bytes, q->key_n, k->data, k->n) &&
        same_bytes(q->bytes + q->key_n, q->group_n, w->group, w->group_n))
      return q;
  if (!hash_index_reserve(&t->by_key, 1) || !(q = malloc(sizeof *q + k->n + w->group_n))) return NULL;
  *q = (struct wait_queue){.ns = k->ns, .kind = w->kind, .key_n = k->n, .group_n = w->group_n};
  if (k->n) memcpy(q->bytes, k->data, k->n);
  if (w->group_n) memcpy(q->bytes + k->n, w->group, w->group_n);
  TAILQ_INIT(&q->entries);
  hash_index_add(&t->by_key, &q->link, hash);
  TAILQ_INSERT_TAIL(&t->all, q, in_all);
  t->queues++;
  t->queues_in[q->ns]++;
  return q;
}

static void set_ready(struct wait_table *t, struct wait_queue *q, bool ready) {
  if (ready && !q->ready) TAILQ_INSERT_TAIL(&t->ready, q, in_ready);
  if (!ready && q->ready) TAILQ_REMOVE(&t->ready, q, in_ready);
  q->ready = ready;
}

static void unlink_keys(struct wait_table *t, struct key_wait *w, size_t count) {
  for (struct awaited_key *k = w->keys; k < w->keys + count; k++) {
    struct wait_queue *q = k->queue;
    TAILQ_REMOVE(&q->entries, k, link);
    if (!TAILQ_EMPTY(&q->entries)) continue;
    set_ready(t, q, false);
    hash_index_remove(&t->by_key, &q->link);
    TAILQ_REMOVE(&t->all, q, in_all);
    t->queues--;
    t->queues_in[q->ns]--;
    free(q);
  }
  w->linked = w->running = false;
}

static void note_namespaces(struct wait_table *t, uint8_t first, uint8_t last) {
  for (struct wait_queue *q = TAILQ_FIRST(&t->all); q; q = TAILQ_NEXT(q, in_all))
    if (q->ns >= first && q->ns <= last) set_ready(t, q, true);
}

static void note_key(struct wait_table *t, uint8_t ns, const uint8_t *key, size_t n) {
  for (struct wait_queue *q = hash_index_first(&t->by_key, key_hash(key, n)); q; q = hash_index_next(&q->link))
    if (q->ns == ns && same_bytes(q->bytes, q->key_n, key, n)) set_ready(t, q, true);
}

static void note_operations(struct wait_table *t, const uint8_t *operations, size_t n) {
  struct wal_op op;
  for (size_t at = 0; body_next_op(operations, n, &at, &op) == DW_OK;) {
    if (!t->queues_in[op.key[0]]) continue;
    if (op.type == OP_DELETE_RANGE)
      note_namespaces(t, op.key[0], op.key[0]);
    else
      note_key(t, op.key[0], op.key + 1, op.klen - 1);
  }
}

/* ---- the interface --------------------------------------------------------------------------------- */

int wait_table_add(struct wait_table *t, struct key_wait *w) {
  pthread_mutex_lock(&t->mu);
  int rc = w->cancelled ? DW_CLOSED : DW_OK;
  w->linked = rc == DW_OK;
  for (size_t i = 0; rc == DW_OK && i < w->count; i++) {
    struct awaited_key *k = &w->keys[i];
    k->wait = w;
    if ((k->queue = queue_for(t, w, k))) {
      TAILQ_INSERT_TAIL(&k->queue->entries, k, link);
    } else {
      unlink_keys(t, w, i);
      rc = dw_fail_nomem(sizeof *k->queue + k->n);
    }
  }
  pthread_mutex_unlock(&t->mu);
  return rc;
}

bool wait_table_cancel(struct wait_table *t, struct key_wait *w) {
  pthread_mutex_lock(&t->mu);
  const bool removed = w->linked && !w->running;
  w->cancelled = true;
  if (removed) unlink_keys(t, w, w->count);
  pthread_mutex_unlock(&t->mu);
  return removed;
}

void wait_table_note(struct wait_table *t, const uint8_t *operations, size_t n) {
  pthread_mutex_lock(&t->mu);
  note_operations(t, operations, n);
  pthread_mutex_unlock(&t->mu);
}

void wait_table_note_all(struct wait_table *t) {
  pthread_mutex_lock(&t->mu);
  note_namespaces(t, 0, UINT8_MAX);
  pthread_mutex_unlock(&t->mu);
}

void wait_table_note_databases(struct wait_table *t) {
  pthread_mutex_lock(&t->mu);
  for (struct wait_queue *q = TAILQ_FIRST(&t->all); q; q = TAILQ_NEXT(q, in_all))
    if (ns_is_database(q->ns)) set_ready(t, q, true);
  pthread_mutex_unlock(&t->mu);
}

bool wait_table_any_ready(struct wait_table *t) {
  pthread_mutex_lock(&t->mu);
  const bool any = !TAILQ_EMPTY(&t->ready);
  pthread_mutex_unlock(&t->mu);
  return any;
}

struct key_wait *wait_table_next(struct wait_table *t) {
  pthread_mutex_lock(&t->mu);
  const struct awaited_key *k = TAILQ_EMPTY(&t->ready) ? NULL : TAILQ_FIRST(&TAILQ_FIRST(&t->ready)->entries);
  struct key_wait *w = k ? k->wait : NULL;
  if (w) {
    w->running = true;
    w->woken_by = (size_t)(k - w->keys) + 1;
  }
  pthread_mutex_unlock(&t->mu);
  return w;
}

void wait_table_remove(struct wait_table *t, struct key_wait *w) {
  pthread_mutex_lock(&t->mu);
  unlink_keys(t, w, w->count);
  pthread_mutex_unlock(&t->mu);
}

bool wait_table_keep(struct wait_table *t, struct key_wait *w, bool again) {
  pthread_mutex_lock(&t->mu);
  const bool kept = !w->cancelled;
  w->running = false;
  if (kept)
    set_ready(t, w->keys[w->woken_by - 1].queue, again);
  else
    unlink_keys(t, w, w->count);
  pthread_mutex_unlock(&t->mu);
  return kept;
}

/* The count is read with a read-modify-write operation. So a reader that it does not include yet will see the commits
 * when it reads again. */
void wait_table_tell(struct wait_table *t, const struct store_body *commits, size_t n) {
  if (!atomic_fetch_add(&t->queues, 0)) return;
  pthread_mutex_lock(&t->mu);
  for (size_t i = 0; i < n; i++) note_operations(t, commits[i].data, commits[i].n);
  for (struct wait_queue *q; (q = TAILQ_FIRST(&t->ready)); set_ready(t, q, false))
    for (const struct awaited_key *k = TAILQ_FIRST(&q->entries); k; k = TAILQ_NEXT(k, link))
      k->wait->fn(k->wait->arg, DW_OK, 0);
  pthread_mutex_unlock(&t->mu);
}
