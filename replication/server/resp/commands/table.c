/* The command table. It joins the command lists of all files and looks up commands by name. */
#include <pthread.h>

#include "replication/server/resp/command.h"

/* Each word names the COMMAND_LIST of one file. COMMAND and the reference show them in this order. */
/* clang-format off */
#define LISTS(X) \
  X(read) X(string) X(key) X(expire) X(database) X(scan) X(object) X(txn) X(script) X(session) X(client) X(help) \
  X(config) X(cluster) X(relay) X(served) X(acl) X(info_and_role) X(stats) X(pubsub) X(sentinel) X(dw) X(token) X(idempotency) X(two_phase) \
  X(admin) X(audit) X(backup) X(encryption) X(hold) X(member) X(policy) X(erasure) X(erased_keys) X(residency) X(compliance) \
  X(drill) X(bit) X(lcs) X(hash) X(hash_expire) X(set) X(map) X(list) X(list_pop) X(blocking_pop) X(zset) X(zset_range) \
  X(zset_combine) X(sort) X(stream) X(stream_read) X(stream_pending) X(stream_admin) X(dump) X(feed) X(digest) \
  X(merge_rule) X(conflict) X(link) X(migration) X(shard) X(slot_export) X(function) X(hyperloglog) X(geo) X(geo_search)
/* clang-format on */
#define DECLARE(name) extern const struct command_list name##_commands;
#define ADDRESS(name) &name##_commands,
LISTS(DECLARE)
static const struct command_list *const lists[] = {LISTS(ADDRESS)};

/* A hash table with open addressing. The hash covers the length and the first 16 letters of the name. */
#define SLOTS 1024u
static struct cmd_spec *all[COMMANDS_MAX], *slots[SLOTS];
static size_t count;
static pthread_once_t once = PTHREAD_ONCE_INIT;

static unsigned slot_of(const uint8_t *name, size_t n) {
  unsigned h = (unsigned)n;
  for (size_t i = 0; i < n && i < 16; i++) h = h * 31 + (name[i] | 32u);
  return h % SLOTS;
}

static void build_table(void) {
  for (size_t l = 0; l < sizeof lists / sizeof lists[0]; l++) {
    for (size_t i = 0; i < lists[l]->count && count < COMMANDS_MAX; i++) {
      struct cmd_spec *s = &lists[l]->at[i];
      s->name_n = strlen(s->name);
      s->index = (unsigned)count;
      all[count++] = s;
      unsigned at = slot_of((const uint8_t *)s->name, s->name_n);
      while (slots[at]) at = (at + 1) % SLOTS;
      slots[at] = s;
    }
  }
}

size_t resp_command_count(void) {
  pthread_once(&once, build_table);
  return count;
}

const struct cmd_spec *resp_command(size_t i) {
  return i < resp_command_count() ? all[i] : NULL;
}

const struct cmd_spec *resp_find(const uint8_t *name, size_t n) {
  pthread_once(&once, build_table);
  for (unsigned at = slot_of(name, n); slots[at]; at = (at + 1) % SLOTS)
    if (slots[at]->name_n == n && strncasecmp(slots[at]->name, (const char *)name, n) == 0) return slots[at];
  return NULL;
}
