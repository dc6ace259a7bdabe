/* See config_memory.h. */
#include "replication/server/config/config_memory.h"

#include <string.h>

#include "wal/base/status.h"

static bool is_given(const struct config *c, const char *name) {
  return c->origin[option_find(name, strlen(name))].source != FROM_DEFAULT;
}

int config_memory_plan(struct config *c) {
  struct memory_request r = memory_request_of(&c->engine);
  r.serves_clients = c->resp != NULL;
  if (is_given(c, "block-cache")) r.cache = c->engine.block_cache_bytes;
  if (is_given(c, "memtable")) r.memtable = c->engine.memtable_bytes;
  if (is_given(c, "script-memory")) r.script = c->script_memory;
  if (c->client_memory) r.clients = c->client_memory;
  const int rc = memory_plan_make(&r, &c->memory);
  if (rc) return rc;
  c->engine.block_cache_bytes = c->memory.cache;
  c->engine.memtable_bytes = c->memory.memtable;
  if (c->resp) c->script_memory = c->memory.script;
  if (c->resp && !is_given(c, "client-memory")) c->client_memory = c->memory.clients;
  return DW_OK;
}

void config_memory_keep(struct config *reloaded, const struct config *running) {
  if (!running->resp || (!running->memory.limit && !reloaded->memory.limit)) return;
  if (!is_given(reloaded, "script-memory")) reloaded->script_memory = running->memory.script;
  if (!is_given(reloaded, "client-memory"))
    reloaded->client_memory = running->memory.limit ? running->memory.clients : 0;
}

static int check_share(const char *name, uint64_t value, uint64_t share) {
  char text[32];
  if (value <= share) return DW_OK;
  option_show(&option_table[option_find(name, strlen(name))], share, text, sizeof text);
  return dw_fail(DW_INVALID, "%s cannot be raised above %s, its share of --memory, without a restart", name, text);
}

int config_memory_check(const struct config *now) {
  if (!now->memory.limit || !now->resp) return DW_OK;
  const int rc = check_share("client-memory", now->client_memory, now->memory.clients);
  return rc ? rc : check_share("script-memory", now->script_memory, now->memory.script);
}
