/* See ordering.h. */
#include "replication/router/repeats/ordering.h"

#include "replication/router/client.h"
#include "wal/base/hash.h"

static const struct key_summary any_key = {UINT64_MAX, 0};

static struct key_summary merge(struct key_summary a, struct key_summary b) {
  if (!a.bits || !b.bits) return a.bits ? a : b;
  return (struct key_summary){a.bits | b.bits, a.hash == b.hash ? a.hash : 0};
}

static bool may_overlap(struct key_summary a, struct key_summary b) {
  return a.bits & b.bits && (!a.hash || !b.hash || a.hash == b.hash);
}

/* The database is left out, because some commands use a key in two of them. */
static struct key_summary summarize(const struct cmd *cmd, const struct cmd_spec *spec) {
  struct key_summary all = {0};
  if (!spec || spec->flags & CMD_SCRIPT || spec->rights & SORT_PATTERNS) return any_key;
  const struct key_range keys = command_keys(cmd, spec, NULL);
  for (size_t i = keys.first; i < keys.end; i = key_next(keys, i)) {
    const uint64_t hash = hash64(cmd->argv[i], cmd->argl[i]);
    all = merge(all, (struct key_summary){1ull << hash % 64, hash});
  }
  return all.bits || spec->rights & ON_CHANNEL ? all : any_key;
}

void ordering_classify(struct client *c, const struct cmd *cmd, const struct cmd_spec *spec, struct request *q) {
  if (q->effect == OPENS_MULTI) {
    c->parsed.multi_keys = (struct key_summary){0};
  } else if (q->effect == QUEUES) {
    c->parsed.multi_keys = merge(c->parsed.multi_keys, summarize(cmd, spec));
  } else if (!q->attempts.changes) {
    /* A repeated WATCH would miss a change that the client itself made after it. */
    if (!q->reads && q->effect != WATCHES && q->effect != EXECUTES) return;
    q->keys_read = q->effect == EXECUTES ? c->parsed.multi_keys : summarize(cmd, spec);
    c->parsed.reads_end = c->tail + 1;
  } else if (c->parsed.reads_end > c->head) {
    const struct key_summary written = q->effect == EXECUTES ? c->parsed.multi_keys : summarize(cmd, spec);
    size_t end = c->parsed.reads_end;
    while (end > c->head && !may_overlap(request_at(c, end - 1)->keys_read, written)) end--;
    q->after = end;
  }
}
