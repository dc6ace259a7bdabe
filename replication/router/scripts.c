/* See scripts.h. */
#include "replication/router/scripts.h"

#include "replication/client/request.h"
#include "wal/base/index/key_hash.h"

void known_scripts_add(struct known_scripts *s, const uint8_t *text, size_t n) {
  if (n > ROUTER_SCRIPT_BYTES) return;
  const uint64_t hash = key_hash(text, n);
  for (unsigned i = 0; i < s->count; i++)
    if (s->at[i].hash == hash) return;
  while (s->count == ROUTER_SCRIPTS || s->commands.len + n > ROUTER_SCRIPT_BYTES) {
    buf_consume(&s->commands, s->at[0].size);
    memmove(s->at, s->at + 1, --s->count * sizeof *s->at);
  }
  const size_t before = s->commands.len;
  if (resp_command_append(&s->commands, 3, (const void *[]){"SCRIPT", "LOAD", text}, (size_t[]){6, 4, n})) return;
  s->at[s->count].hash = hash;
  s->at[s->count++].size = s->commands.len - before;
}

void known_scripts_clear(struct known_scripts *s) {
  buf_free(&s->commands);
  s->count = 0;
}
