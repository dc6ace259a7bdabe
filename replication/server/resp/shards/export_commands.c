/* See export_commands.h. */
#include "replication/server/resp/shards/export_commands.h"

#include <stdlib.h>

#include "engine/shard/move/export.h"
#include "replication/server/resp/admin/runner.h"
#include "replication/server/resp/collection_commands/collection_context.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/server.h"
#include "replication/server/resp/residency/client_region.h"

/* A connection's export. Closing the timer frees the struct. */
struct open_export {
  uv_timer_t idle; /* must be first */
  struct slot_export *export;
};

static void free_timer(uv_handle_t *timer) {
  free(timer);
}

void slot_export_close(struct conn *c) {
  if (!c->slot_export) return;
  export_close(c->slot_export->export);
  uv_close((uv_handle_t *)&c->slot_export->idle, free_timer);
  c->slot_export = NULL;
}

/* The snapshot keeps the store from freeing space, so a target that hangs must not keep it. */
static void on_idle(uv_timer_t *timer) {
  slot_export_close(timer->data);
}

static void start_idle_timer(struct admin_call *call) {
  if (call->c->slot_export) uv_timer_start(&call->c->slot_export->idle, on_idle, call->options->feed_idle_ms, 0);
}

struct export_call {
  struct slot_export *export;
};

static struct slot_export **export_of(const struct admin_call *call) {
  return &((struct export_call *)call->state)->export;
}

static int check_region(struct admin_call *call) {
  return client_region_permits(call->c, call->name, (dw_bytes){0}) ? DW_OK : ADMIN_REPLIED;
}

static int use_export(struct admin_call *call) {
  struct open_export *open = call->c->slot_export;
  if (!open) return dw_fail(DW_INVALID, "this connection has no export, or it was not read for too long");
  uv_timer_stop(&open->idle);
  *export_of(call) = open->export;
  return check_region(call);
}
#define USES_EXPORT                                                                                                    \
  .parse = use_export, .finish = start_idle_timer, .state_bytes = sizeof(struct export_call), .operators = true

static int open_export(struct admin_call *call) {
  struct shard_map *target = shard_map_create();
  const struct slice text = cmd_arg(&call->cmd, 2), map = cmd_arg(&call->cmd, 3), tag = cmd_arg(&call->cmd, 4);
  const struct export_request request = {target, tag.n == 8 ? get_u64(tag.data) : 0, cmd_arg(&call->cmd, 5)};
  struct slot_set slots;
  int rc = target ? slot_set_parse(text.data, text.n, &slots) : DW_NO_MEMORY;
  if (rc == DW_OK) rc = shard_map_decode(map.data, map.n, target);
  if (rc == DW_OK) rc = export_open(call->e, &request, &slots, export_of(call));
  free(target);
  return rc ? rc : slot_set_format(&slots, &call->text);
}

static void keep_export(struct admin_call *call) {
  slot_export_close(call->c);
  if (!*export_of(call)) return;
  struct open_export *open = call->c->slot_export = malloc(sizeof *open);
  if (!open) {
    export_close(*export_of(call)); /* the target's next request fails */
    return;
  }
  open->export = *export_of(call);
  uv_timer_init(&call->c->l->uv, &open->idle);
  open->idle.data = call->c;
  start_idle_timer(call);
}
ADMIN_COMMAND(open_command) = {.parse = check_region,
                               .run = open_export,
                               .finish = keep_export,
                               .state_bytes = sizeof(struct export_call),
                               .operators = true,
                               .event = "command",
                               .audited_args = 1};

static int read_batch(struct admin_call *call) {
  uint64_t attempt, bytes;
  if (!cmd_number(&call->cmd, 2, 1, INT64_MAX, &attempt) || !cmd_number(&call->cmd, 3, 1, MOVE_BATCH_BYTES, &bytes))
    return dw_fail(DW_INVALID, "the attempt must be an LSN, and the size at most %u bytes", MOVE_BATCH_BYTES);
  return export_read(*export_of(call), attempt, (size_t)bytes, &call->text);
}
ADMIN_COMMAND(read_command) = {USES_EXPORT, .run = read_batch};

static int freeze(struct admin_call *call) {
  return export_freeze(*export_of(call));
}
ADMIN_COMMAND(freeze_command) = {USES_EXPORT, .run = freeze};

static int release(struct admin_call *call) {
  return export_release(*export_of(call), cmd_arg(&call->cmd, 2), &call->text);
}
ADMIN_COMMAND(release_command) = {USES_EXPORT, .run = release, .reply_error = reply_change, .writes = true,
                                  .event = "setting"};

static int settle(struct admin_call *call) {
  const char *target = admin_text(call, 2, SHARD_NAME_BYTES);
  return target ? export_settle(call->e, target, &call->text) : dw_fail(DW_INVALID, "the shard's name is invalid");
}
ADMIN_COMMAND(settle_command) = {.run = settle, .reply_error = reply_change, .operators = true, .writes = true};

#define MOVES_KEYS (PERM_LINK | PERM_READ | PERM_WRITE | EVERY_KEY | ADMIN_WRITE)

/* clang-format off */
static const struct subcommand subs[] = {
    {"open", 6, MOVES_KEYS, open_command, "<slots> <map> <value-tag> <terms>", "Takes a snapshot for the connection, and returns those of the slots that this shard serves.", 0},
    {"read", 4, MOVES_KEYS, read_command, "<attempt> <bytes>", "Returns the next records of the snapshot or the log.", 0},
    {"freeze", 2, MOVES_KEYS, freeze_command, "", "Makes writes to the slots wait, for at most 2 seconds.", 0},
    {"release", 3, MOVES_KEYS, release_command, "<terms>", "Hands the frozen slots over, and returns the shard map.", 0},
    {"settle", 3, MOVES_KEYS, settle_command, "<shard>", "Ends a freeze for that shard, and returns the shard map.", 0},
};

static struct cmd_spec specs[] = {
    CONTAINER("dw.slots", CMD_BAD_MULTI | CMD_SECRET, NULL, "dabbawal", "Moves slots to the shard that sends it. Only nodes use this command.", "Not in Redis.", subs),
};
/* clang-format on */
COMMAND_LIST(slot_export_commands, specs);
