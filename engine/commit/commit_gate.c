/* See commit_gate.h for the rule. Everything here is arithmetic on what the engine reported. */
#include "engine/commit/commit_gate.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "wal/base/status.h"

void gate_init(struct commit_gate *g, dw_lsn commit, uint64_t catch_up_ns) {
  memset(g, 0, sizeof *g);
  g->commit = g->written = g->durable = commit;
  g->catch_up_ns = catch_up_ns;
}

void gate_free(struct commit_gate *g) {
  free(g->entries);
  g->entries = NULL;
  g->cap = g->count = 0;
}

int gate_reserve(struct commit_gate *g, size_t n) {
  if (g->cap - g->count >= n) return DW_OK;
  size_t cap = g->cap ? g->cap : 64;
  while (cap - g->count < n) cap *= 2;
  struct gate_entry *entries = malloc(cap * sizeof *entries);
  if (!entries) return dw_fail_nomem(cap * sizeof *entries);
  for (size_t i = 0; i < g->count; i++) entries[i] = g->entries[(g->head + i) % g->cap];
  free(g->entries);
  g->entries = entries;
  g->cap = cap;
  g->head = 0;
  return DW_OK;
}

void gate_push(struct commit_gate *g, const struct gate_entry *e) {
  assert(g->count < g->cap); /* gate_reserve came before */
  g->entries[(g->head + g->count) % g->cap] = *e;
  g->count++;
}

void gate_take(struct commit_gate *g, struct commit_gate *from, uint64_t deadline_ns, bool answered) {
  assert(!g->count);
  free(g->entries);
  g->entries = from->entries;
  g->head = from->head;
  g->count = from->count;
  g->cap = from->cap;
  for (size_t i = 0; i < g->count; i++) {
    struct gate_entry *e = &g->entries[(g->head + i) % g->cap];
    e->deadline_ns = deadline_ns;
    e->answered = answered;
  }
  from->entries = NULL;
  gate_free(from);
}

bool gate_waits_by_default(const struct commit_gate *g) {
  return g->count && g->entries[g->head].need.mode == DW_SYNC && g->entries[g->head].need.from_default;
}

uint64_t gate_let_go(struct commit_gate *g, dw_mode mode, dw_lsn before, uint64_t now_ns) {
  uint64_t commits = 0;
  for (size_t i = 0; i < g->count; i++) {
    struct gate_entry *e = &g->entries[(g->head + i) % g->cap];
    if (e->need.mode != DW_SYNC) continue;
    if (!e->need.from_default || e->last_lsn >= before) break;
    e->need.mode = (uint8_t)mode;
    e->deadline_ns = now_ns;
    commits += e->commits;
  }
  return commits;
}

void gate_force(struct commit_gate *g, dw_lsn lsn, uint16_t default_acks, uint16_t most_acks) {
  for (size_t i = 0; i < g->count; i++) {
    struct gate_entry *e = &g->entries[(g->head + i) % g->cap];
    const uint16_t acks = e->need.from_default ? default_acks : most_acks;
    if (e->last_lsn > lsn) break;
    e->membership = false;
    if (e->need.acks > acks) e->need.acks = acks;
  }
}

void gate_local(struct commit_gate *g, dw_lsn written, dw_lsn durable, uint64_t now_ns) {
  if (written > g->written) g->written = written;
  if (durable > g->durable) g->durable = durable;
  /* Samples a 32nd of the window apart: enough to find "what was written a window ago" within 3%. */
  const struct gate_sample *last = &g->samples[(g->next_sample + GATE_SAMPLES - 1) % GATE_SAMPLES];
  if (g->degraded_pairs && now_ns - last->at_ns >= g->catch_up_ns / 32) {
    g->samples[g->next_sample] = (struct gate_sample){now_ns, g->written};
    g->next_sample = (g->next_sample + 1) % GATE_SAMPLES;
  }
}

void gate_marks(struct commit_gate *g, const struct ack_marks *m) {
  g->marks = *m;
}

/* The level whose marks decide the commit. */
static int commit_level(const struct block_need *need) {
  return need->ack == DW_ACK_RECEIVED ? LEVEL_RECEIVED : LEVEL_DURABLE;
}

static dw_lsn mark_of(const struct commit_gate *g, int level, uint32_t acks) {
  if (acks == 0) return UINT64_MAX;
  return acks <= DW_MAX_ACKS ? g->marks.mark[level][acks - 1] : 0;
}

static bool *degraded_slot(struct commit_gate *g, const struct block_need *need) {
  uint32_t acks = need->acks <= DW_MAX_ACKS ? need->acks : DW_MAX_ACKS;
  return &g->degraded[commit_level(need)][acks];
}

bool gate_is_degraded(const struct commit_gate *g, const struct block_need *need) {
  return need->mode == DW_SEMI_SYNC && *degraded_slot((struct commit_gate *)g, need);
}

static dw_lsn region_mark(const struct commit_gate *g, uint32_t regions) {
  if (regions == 0) return UINT64_MAX;
  return regions < DW_MAX_REGIONS ? g->marks.regions.durable[regions - 1] : 0;
}

static bool exceeds_in_sync(const struct commit_gate *g, const struct block_need *need) {
  return g->marks.regions.reduced && need->acks > g->marks.regions.followers;
}

uint32_t gate_lacking(const struct commit_gate *g, const struct block_need *need) {
  const struct region_marks *r = &g->marks.regions;
  if (need->mode != DW_SYNC || !need->acks) return 0;
  const uint32_t acks = need->default_acks && exceeds_in_sync(g, need) ? r->followers : need->acks;
  if (g->marks.connected < acks) return acks - g->marks.connected;
  return r->state != REGIONS_ENOUGH || r->connected < need->regions;
}

bool gate_waived(const struct commit_gate *g, const struct block_need *need, dw_lsn lsn) {
  return lsn <= g->waived && need->mode == DW_SYNC && (!need->default_acks || need->regions);
}

bool gate_acked(const struct commit_gate *g, const struct block_need *need, dw_lsn lsn) {
  if (need->mode == DW_ASYNC || gate_is_degraded(g, need)) return true;
  int level = need->ack == DW_ACK_APPLIED ? LEVEL_APPLIED : commit_level(need);
  if (!need->default_acks && exceeds_in_sync(g, need)) return false;
  return mark_of(g, level, need->acks) >= lsn && region_mark(g, need->regions) >= lsn;
}

static bool entry_acked(const struct commit_gate *g, const struct gate_entry *e) {
  if (e->membership) return g->marks.membership_lsn >= e->last_lsn;
  if (e->need.mode == DW_ASYNC) return true;
  const uint32_t regions = e->need.regions < g->marks.regions.others ? e->need.regions : g->marks.regions.others;
  return mark_of(g, commit_level(&e->need), e->need.acks) >= e->last_lsn && region_mark(g, regions) >= e->last_lsn;
}

/* What was written a window ago; 0 if no sample is that old. */
static dw_lsn written_a_window_ago(const struct commit_gate *g, uint64_t now_ns) {
  dw_lsn best = 0;
  uint64_t best_at = 0;
  for (unsigned i = 0; i < GATE_SAMPLES; i++) {
    const struct gate_sample *s = &g->samples[i];
    if (s->at_ns && s->at_ns + g->catch_up_ns <= now_ns && s->at_ns > best_at) best = s->written, best_at = s->at_ns;
  }
  return best;
}

static unsigned recover_caught_up(struct commit_gate *g, uint64_t now_ns) {
  unsigned events = 0;
  dw_lsn target = written_a_window_ago(g, now_ns);
  if (target == 0) target = g->written;
  for (int level = 0; level < 2; level++) {
    for (uint32_t acks = 1; acks <= DW_MAX_ACKS; acks++) {
      if (!g->degraded[level][acks] || g->marks.connected < acks) continue;
      if (mark_of(g, level, acks) < target) continue;
      g->degraded[level][acks] = false;
      g->degraded_pairs--;
      events |= GATE_RECOVERED;
    }
  }
  if (!g->degraded_pairs) memset(g->samples, 0, sizeof g->samples);
  return events;
}

static void degrade(struct commit_gate *g, const struct block_need *need, uint64_t now_ns) {
  *degraded_slot(g, need) = true;
  g->degraded_pairs++;
  g->degraded_count++;
  g->samples[g->next_sample] = (struct gate_sample){now_ns, g->written};
  g->next_sample = (g->next_sample + 1) % GATE_SAMPLES;
}

unsigned gate_advance(struct commit_gate *g, uint64_t now_ns) {
  unsigned events = g->degraded_pairs ? recover_caught_up(g, now_ns) : 0;
  while (g->count) {
    const struct gate_entry *e = &g->entries[g->head];
    const bool to_disk = e->need.durability == DW_DURABILITY_DISK || (gate_is_alone(g) && e->need.mode == DW_SYNC);
    if ((to_disk ? g->durable : g->written) < e->last_lsn) break;
    if (!entry_acked(g, e)) {
      if (e->need.mode != DW_SEMI_SYNC) break;
      if (!e->answered && !gate_is_degraded(g, &e->need)) {
        if (now_ns < e->deadline_ns) break;
        degrade(g, &e->need, now_ns);
        events |= GATE_DEGRADED;
      }
      g->degraded_commits += e->commits;
    }
    if (g->marks.regions.reduced || e->need.regions > g->marks.regions.others) g->waived = e->last_lsn;
    if (e->last_lsn > g->commit) g->commit = e->last_lsn;
    g->head = (g->head + 1) % g->cap;
    g->count--;
  }
  return events;
}

const char *gate_unnamed(const struct commit_gate *g, bool recorded, char out[GATE_UNNAMED_BYTES]) {
  out[0] = '\0';
  if (g->marks.unnamed)
    snprintf(out, GATE_UNNAMED_BYTES, "; acks of node %llu are ignored: %s", (unsigned long long)g->marks.unnamed_node,
             recorded ? "it has no vote; see dabbawal member list" : "add it to --peers on all nodes");
  else if (g->marks.regions.reduced)
    snprintf(out, GATE_UNNAMED_BYTES, "; voters in a region that is out of sync do not count");
  else if (g->marks.regions.required)
    snprintf(out, GATE_UNNAMED_BYTES, "; writes also wait for other regions (ack-regions), of which %u are connected",
             g->marks.regions.connected);
  return out;
}
