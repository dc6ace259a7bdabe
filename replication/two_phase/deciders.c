/* See deciders.h. */
#include "replication/two_phase/deciders.h"

#include <stdio.h>
#include <stdlib.h>

#include "wal/base/status.h"

#define MAX_ADDRESSES 4096u
#define FORGET_ADDRESS_MS 600000u

/* ---- addresses ------------------------------------------------------------------------------------- */

static struct decider_address *addresses_of(const struct decider *d, size_t *count) {
  *count = d->addresses.len / sizeof(struct decider_address);
  return (void *)d->addresses.data;
}

static struct decider_address *find_address(const struct decider *d, const char *text) {
  size_t count;
  struct decider_address *all = addresses_of(d, &count);
  for (size_t i = 0; i < count; i++)
    if (strcmp(all[i].text, text) == 0) return &all[i];
  return NULL;
}

void decider_add_addresses(struct decider *d, const char *list, bool are_nodes, uint64_t now_ms) {
  struct decider_address added = {.is_node = are_nodes, .named_ms = now_ms};
  while (address_next(&list, added.text)) {
    struct decider_address *known = find_address(d, added.text);
    if (known) {
      known->is_node |= are_nodes;
      known->named_ms = now_ms;
    } else if (d->addresses.len < MAX_ADDRESSES * sizeof added) {
      (void)buf_append(&d->addresses, &added, sizeof added);
    }
  }
}

uint64_t decider_failures(const struct decider *d) {
  return d->failures;
}

static const struct decider_address *least_recently_failed(const struct decider *d, uint64_t since, bool only_nodes) {
  size_t count;
  const struct decider_address *all = addresses_of(d, &count), *best = NULL;
  for (size_t i = 0; i < count; i++)
    if (all[i].failed <= since && (all[i].is_node || !only_nodes) && (!best || all[i].failed < best->failed))
      best = &all[i];
  return best;
}

/* Every second try goes to a known node, so that the routers of many dead callers cannot delay it for long. */
bool decider_next_address(const struct decider *d, uint64_t since, struct decider_address *out) {
  const struct decider_address *next = d->failures % 2 ? least_recently_failed(d, since, true) : NULL;
  if (!next) next = least_recently_failed(d, since, false);
  if (next) *out = *next;
  return next;
}

void decider_address_failed(struct decider *d, const char *address) {
  struct decider_address *a = find_address(d, address);
  if (!a) return;
  a->failed = ++d->failures;
  a->failures++;
}

/* Old addresses are kept for as long as the decider is unreachable, because any of them may be the one that returns. */
void decider_address_worked(struct decider *d, const char *address, uint64_t now_ms) {
  size_t count, kept = 0;
  decider_add_addresses(d, address, true, now_ms);
  struct decider_address *all = addresses_of(d, &count);
  for (size_t i = 0; i < count; i++)
    if (all[i].named_ms + FORGET_ADDRESS_MS > now_ms) all[kept++] = all[i];
  d->addresses.len = kept * sizeof *all;
}

/* ---- turns ----------------------------------------------------------------------------------------- */

void deciders_init(struct deciders *t) {
  *t = (struct deciders){.busy = 0};
  TAILQ_INIT(&t->all);
}

void deciders_begin_scan(struct deciders *t) {
  for (struct decider *d = TAILQ_FIRST(&t->all); d; d = TAILQ_NEXT(d, link)) {
    d->questions.len = 0;
    d->wanted = false;
  }
}

static bool decides(const struct decider *d, const dw_prepared *p) {
  if (!p->participant) return !d->cluster[0];
  return strcmp(d->cluster, p->decider) == 0 && strcmp(d->user, p->user) == 0 &&
         strcmp(d->credentials, p->credentials) == 0;
}

/* A new decider goes first, so that it does not wait for a backlog of others that have not been tried yet. */
static struct decider *decider_of(struct deciders *t, const dw_prepared *p) {
  struct decider *d = TAILQ_FIRST(&t->all);
  while (d && !decides(d, p)) d = TAILQ_NEXT(d, link);
  if (d || !(d = calloc(1, sizeof *d))) return d;
  if (p->participant) {
    memcpy(d->cluster, p->decider, sizeof d->cluster);
    memcpy(d->user, p->user, sizeof d->user);
    memcpy(d->credentials, p->credentials, sizeof d->credentials);
  }
  TAILQ_INSERT_HEAD(&t->all, d, link);
  return d;
}

int deciders_note(struct deciders *t, const dw_prepared *p, uint64_t now_ms) {
  struct prepared_step question;
  const bool asks = resolution_question(p, &question);
  if (!asks && !(p->participant && p->remotes[0] && !p->restored)) return DW_OK;
  struct decider *d = decider_of(t, p);
  if (!d) return dw_fail_nomem(sizeof *d);
  d->wanted = true;
  d->listed_ms = now_ms;
  if (p->participant) decider_add_addresses(d, p->remotes, false, now_ms);
  return asks ? buf_append(&d->questions, &question, sizeof question) : DW_OK;
}

struct decider *deciders_take(struct deciders *t, struct buf *questions) {
  struct decider *d = t->busy < DECIDERS_MAX_BUSY ? TAILQ_FIRST(&t->all) : NULL;
  while (d && (!d->wanted || d->busy || (d->failing && t->busy_failing == DECIDERS_MAX_FAILING)))
    d = TAILQ_NEXT(d, link);
  if (!d) return NULL;
  *questions = d->questions;
  d->questions = (struct buf){0};
  d->wanted = false;
  d->busy = true;
  t->busy++;
  t->busy_failing += d->failing;
  return d;
}

void deciders_put_back(struct deciders *t, struct decider *d, bool reached) {
  t->busy--;
  t->busy_failing -= d->failing;
  d->busy = false;
  d->failing = !reached;
  TAILQ_REMOVE(&t->all, d, link);
  TAILQ_INSERT_TAIL(&t->all, d, link);
}

void deciders_drop(struct deciders *t, uint64_t listed_before_ms, void (*close)(struct decider *)) {
  for (struct decider *d = TAILQ_FIRST(&t->all), *next; d; d = next) {
    next = TAILQ_NEXT(d, link);
    if (d->busy || d->listed_ms >= listed_before_ms) continue;
    TAILQ_REMOVE(&t->all, d, link);
    close(d);
    buf_free(&d->addresses);
    buf_free(&d->questions);
    free(d);
  }
}
