/* One participant's resolver among many deciders that die, freeze, change their primary and replace their members.
 * The choice of deciders and addresses is production code. The deciders are models without engines. */
#include <stdio.h>
#include <stdlib.h>

#include "replication/two_phase/deciders.h"
#include "tests/sim/two_phase/sim_two_phase.h"

#define NODES 3u
#define TICK_MS 500u
#define REPLACE_EVERY_MS 30000u
#define END_MS 200000u

enum fate {
  STEADY,       /* its callers name the primary, or only a follower */
  NEW_PRIMARY,  /* the primary that the caller named is frozen */
  MOVES,        /* it answers, but cannot decide until all of its members are replaced */
  MOVES_UNSEEN, /* it is cut off while they are replaced; only a later transaction names the new ones */
  DEAD
};

/* The members are the nodes `first` to `first + NODES - 1`. Node 0 stands for the router of a dead caller. */
struct model {
  enum fate fate;
  bool freezes; /* an address that is gone is silent instead of refusing */
  uint64_t begins_ms, healthy_ms, limit_ms;
  unsigned first, primary;
  dw_prepared entries[2];
  bool locked[2];
};

struct attempt {
  struct decider *decider;
  uint64_t ends_ms;
  bool reached;
};

static void list_nodes(char *out, unsigned first, unsigned count) {
  for (unsigned i = 0; i < count; i++) out += snprintf(out, 16, "%snode:%u", i ? "," : "", first + i);
}

static void prepare(struct model *m, unsigned number, unsigned entry, struct rng *r) {
  dw_prepared *p = &m->entries[entry];
  *p = (dw_prepared){.state = DW_TXN_PREPARED, .participant = 1, .participants = 2};
  p->id.bytes[0] = (uint8_t)entry;
  snprintf(p->decider, sizeof p->decider, "%u", number);
  if (m->fate == STEADY)
    list_nodes(p->remotes, m->first + (unsigned)rng_below(r, NODES), 1);
  else if (m->first == 1 && rng_percent(r, 50))
    list_nodes(p->remotes, 0, NODES + 1);
  else
    list_nodes(p->remotes, m->first, NODES);
  m->locked[entry] = true;
}

static struct model draw_model(struct rng *r, bool dead, bool freezes) {
  struct model m = {.fate = dead ? DEAD : (enum fate)rng_below(r, DEAD), .freezes = freezes, .first = 1, .primary = 1};
  if (!dead) m.begins_ms = rng_between(r, 30, 40) * TICK_MS;
  m.healthy_ms = m.begins_ms + (m.fate == MOVES || m.fate == MOVES_UNSEEN ? NODES * REPLACE_EVERY_MS : 0);
  /* A decider that has never failed must not wait for the dead ones. The others share their turns with those. */
  m.limit_ms = m.healthy_ms + (m.fate == STEADY ? RESOLUTION_AFTER_MS + 2 * TICK_MS : 80000);
  return m;
}

static void advance(struct model *m, unsigned number, uint64_t now_ms, struct rng *r) {
  if (now_ms == m->begins_ms) {
    prepare(m, number, 0, r);
    if (m->fate == NEW_PRIMARY) m->primary = ++m->first;
  } else if (now_ms > m->begins_ms && now_ms <= m->healthy_ms && (now_ms - m->begins_ms) % REPLACE_EVERY_MS == 0) {
    m->first++;
    m->primary = m->first + (unsigned)rng_below(r, NODES);
    if (m->fate == MOVES_UNSEEN && now_ms == m->healthy_ms) prepare(m, number, 1, r);
  }
}

/* Does what resolver_worker.c does with the network. */
static struct attempt ask(struct decider *d, struct model *m, const struct buf *questions, uint64_t now_ms) {
  struct attempt a = {d, now_ms, false};
  struct decider_address address;
  char nodes[NODES * 16];
  const bool healthy = now_ms >= m->healthy_ms, answers = m->fate != DEAD && (m->fate != MOVES_UNSEEN || healthy);
  list_nodes(nodes, m->first, NODES);
  for (const uint64_t since = decider_failures(d);
       !a.reached && a.ends_ms < now_ms + DECIDER_SILENT_MS && decider_next_address(d, since, &address);) {
    const unsigned node = (unsigned)strtoul(strchr(address.text, ':') + 1, NULL, 10);
    if (answers && node - m->first < NODES)
      decider_add_addresses(d, nodes, true, now_ms);
    else if (m->freezes)
      a.ends_ms += DECIDER_SILENT_MS;
    a.reached = answers && node == m->primary && (healthy || !questions->len);
    if (a.reached)
      decider_address_worked(d, address.text, now_ms);
    else
      decider_address_failed(d, address.text);
  }
  const struct prepared_step *q = (const void *)questions->data;
  for (size_t i = 0; a.reached && i < questions->len / sizeof *q; i++) m->locked[q[i].id.bytes[0]] = false;
  return a;
}

static void scan(const struct bank *b, struct deciders *table, struct model *m, uint64_t now_ms) {
  for (unsigned k = 0; k < 2; k++) {
    if (!m->locked[k]) continue;
    if (m->fate != DEAD && now_ms > m->limit_ms)
      bank_violation(b, "a healthy decider releases its locks",
                     "decider %s (fate %d) has been healthy for %llu ms, but the transaction with the remotes %s is "
                     "still prepared",
                     m->entries[k].decider, (int)m->fate, (unsigned long long)(now_ms - m->healthy_ms),
                     m->entries[k].remotes);
    m->entries[k].age_ms = now_ms - (k ? m->healthy_ms : m->begins_ms);
    BANK_MUST(b, deciders_note(table, &m->entries[k], now_ms));
  }
}

static void close_nothing(struct decider *d) {
  (void)d;
}

void check_deciders_are_reached(const struct bank *b) {
  struct rng r = rng_make(b->w->seed, 100);
  const unsigned dead = (unsigned)PICK(&r, 0, 70, 150), count = dead + 12;
  const unsigned frozen_percent = (unsigned)PICK(&r, 0, 50, 100);
  struct model *models = calloc(count, sizeof *models);
  struct attempt attempts[DECIDERS_MAX_BUSY] = {{0}};
  struct deciders table;
  struct buf questions;
  deciders_init(&table);
  for (unsigned i = 0; i < count; i++) models[i] = draw_model(&r, i < dead, rng_percent(&r, frozen_percent));
  for (uint64_t now_ms = 0; now_ms < END_MS; now_ms += TICK_MS) {
    deciders_begin_scan(&table);
    for (unsigned i = 0; i < count; i++) {
      advance(&models[i], i, now_ms, &r);
      scan(b, &table, &models[i], now_ms);
    }
    for (struct attempt *a = attempts; a < attempts + DECIDERS_MAX_BUSY; a++) {
      while (!a->decider || a->ends_ms <= now_ms) {
        if (a->decider) deciders_put_back(&table, a->decider, a->reached);
        if (!(a->decider = deciders_take(&table, &questions))) break;
        *a = ask(a->decider, &models[strtoul(a->decider->cluster, NULL, 10)], &questions, now_ms);
        buf_free(&questions);
      }
    }
  }
  for (struct attempt *a = attempts; a < attempts + DECIDERS_MAX_BUSY; a++)
    if (a->decider) deciders_put_back(&table, a->decider, a->reached);
  deciders_drop(&table, UINT64_MAX, close_nothing);
  free(models);
}
