/* DW.SERVED. A router sends it before and after a command that covers all keys of a shard. If the two replies are
 * equal, the command has seen exactly the slots that they name. */
#include <stdio.h>

#include "engine/core/engine.h"
#include "engine/shard/shard.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/notify/notify.h"
#include "replication/server/resp/server_state.h"

static enum handled cmd_dw_served(struct conn *c, const struct cmd *cmd) {
  dw_engine *e = c->s->e;
  struct slot_set served = {0};
  struct buf text = {0};
  char version[80];
  struct engine_positions now;
  (void)cmd;
  engine_positions(e, &now);
  for (unsigned slot = 0; slot < SLOT_COUNT; slot++)
    if (shard_slot_service(e, (uint16_t)slot) == SLOT_SERVED) slot_set_add(&served, slot);
  const int n = snprintf(version, sizeof version, "%llu.%llu.%llu ", (unsigned long long)notifications_process(c->s),
                         (unsigned long long)now.epoch, (unsigned long long)shard_releases(e));
  if (buf_append(&text, version, (size_t)n) || slot_set_format(&served, &text))
    conn_error(c, "OOM out of memory");
  else
    resp_bulk(&c->output.buf, text.data, text.len);
  buf_free(&text);
  return HANDLED;
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("dw.served", 1, CMD_BAD_MULTI, ANY_USER | NEVER_DENIED, cmd_dw_served, NULL, NO_KEY, "dabbawal", "", "Used by `dabbawal-router`. Returns a version, a space, and the slots that this node serves now. The version changes when the node loses a slot, restarts or enters another epoch.", "Not in Redis."),
};
/* clang-format on */
COMMAND_LIST(served_commands, specs);
