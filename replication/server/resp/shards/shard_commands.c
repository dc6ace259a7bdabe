/* DW.SHARD shows and changes the shard map (engine/shard/README.md). Each change is one step of shard_rules.h. */
#include <stdio.h>
#include <stdlib.h>

#include "engine/erasure/erasure.h"
#include "engine/shard/shard.h"
#include "engine/shard/start.h"
#include "replication/server/resp/admin/runner.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/shards/erasure_records.h"
#include "replication/server/status/shard_status.h"
#include "replication/shards/peers.h"
#include "replication/util/address.h"

/* ---- MAP, STATUS, POLL, NOTICE and SERVE ----------------------------------------------------------- */

static int read_map(struct admin_call *call) {
  struct shard_map *map = call->state;
  const int rc = shard_map_read(call->e, map);
  return rc ? rc : map->count ? shard_map_encode(map, &call->text) : resp_nil(&call->reply, call->proto);
}
ADMIN_COMMAND(map_command) = {.run = read_map, .state_bytes = sizeof(struct shard_map)};

static int read_status(struct admin_call *call) {
  struct shard_status *status = call->state;
  const int rc = shard_status_get(call->e, status);
  if (rc || !status->count) return rc ? rc : resp_nil(&call->reply, call->proto);
  cJSON *o = cJSON_CreateObject();
  return admin_reply_json(call, o, shard_status_json_fill(o, status) ? DW_OK : dw_fail_nomem(sizeof *status));
}
ADMIN_COMMAND(status_command) = {.run = read_status, .state_bytes = sizeof(struct shard_status), .operators = true};

static enum handled poll_command(struct conn *c, const struct cmd *cmd) {
  struct poll_reply report;
  struct buf text = {0};
  (void)cmd;
  const int rc = shard_peers_report(c->s->e, &report);
  if (rc == DW_WOULD_BLOCK) return conn_error(c, "LOADING this node has not read its shard map yet");
  /* A digest lets its reader test a guess about the users. */
  if (!auth_has_permissions(c, PERM_MONITOR) && !auth_has_permissions(c, PERM_LINK))
    memset(report.digests, 0, sizeof report.digests);
  if (rc)
    resp_nil(&c->output.buf, c->proto);
  else if (poll_reply_format(&report, &text))
    conn_error(c, "OOM out of memory; cannot answer the poll");
  else
    resp_bulk(&c->output.buf, text.data, text.len);
  buf_free(&text);
  return HANDLED;
}

static int decode_map(dw_bytes bytes, struct shard_map **out) {
  if (!(*out = shard_map_create())) return DW_NO_MEMORY;
  const int rc = shard_map_decode(bytes.data, bytes.size, *out);
  return rc == DW_CORRUPT ? dw_fail(DW_INVALID, "an argument is not a shard map; pass the reply to DW.SHARD MAP") : rc;
}

/* Unlike LEARN, it needs no commit, so it also stops a follower or a primary that has too few followers. */
static int notice(struct admin_call *call) {
  const dw_bytes bytes = admin_arg(call, 2);
  struct shard_map *map;
  struct buf copy = {0};
  int rc = decode_map(bytes, &map);
  if (rc == DW_OK && !shard_in_use(call->e)) rc = dw_fail(DW_INVALID, "this cluster is not a shard");
  if (rc == DW_OK) rc = buf_append(&copy, bytes.data, bytes.size);
  if (rc == DW_OK) (void)shard_peers_take_map(call->e, map, &copy);
  free(map);
  return rc;
}
ADMIN_COMMAND(notice_command) = {.run = notice, .operators = true, .event = "setting"};

static int serve(struct admin_call *call) {
  if (!shard_in_use(call->e)) return dw_fail(DW_INVALID, "this cluster is not a shard");
  if (!shard_is_confirmed(call->e))
    return dw_fail(DW_INVALID, "this shard is not confirmed; see 'dabbawal shard status'");
  shard_clear(call->e);
  return DW_OK;
}
ADMIN_COMMAND(serve_command) = {.run = serve, .operators = true, .event = "setting"};

/* ---- the records of erasures ----------------------------------------------------------------------- */

ADMIN_COMMAND(parts_command) = {.run = erasure_records_list_parts, .operators = true};
ADMIN_COMMAND(archived_command) = {.run = erasure_records_list_archived, .operators = true};
ADMIN_COMMAND(records_command) = {.run = erasure_records_export, .operators = true};

/* The records have secrets, so the audit log gets only the command's name. */
static void audit_name(struct admin_call *call) {
  auth_audit_change(call->c, "setting", call->name, call->rc, &call->why);
}
ADMIN_COMMAND(inherit_command) = {
    .run = erasure_records_adopt, .finish = audit_name, .operators = true, .writes = true, .reply_error = reply_change};

/* ---- changes --------------------------------------------------------------------------------------- */

/* What a subcommand takes, in this order. */
enum { NAME = 1, ADDRESSES = 2, SLOTS = 4, ONE_MAP = 8, LOGIN = 16, RATE = 32, FORCE = 64, MAPS = 128 };

static const struct syntax {
  const char *word;
  enum shard_step_kind kind;
  unsigned takes;
} syntaxes[] = {
    {"INIT", SHARD_INIT, NAME | ADDRESSES | LOGIN},
    {"JOIN", SHARD_JOIN, NAME | ADDRESSES | ONE_MAP | LOGIN},
    {"LOGIN", SHARD_LOGIN, LOGIN},
    {"PLAN", SHARD_PLAN, SLOTS | RATE},
    {"CANCEL", SHARD_CANCEL, SLOTS},
    {"REMOVE", SHARD_REMOVE, 0},
    {"LEAVE", SHARD_LEAVE, FORCE},
    {"REPLACE", SHARD_REPLACE, ADDRESSES | MAPS},
    {"LEARN", SHARD_LEARN, MAPS},
    {"CONFIRM", SHARD_CONFIRM, FORCE | MAPS},
    {"CLAIM", SHARD_CLAIM, SLOTS | FORCE | MAPS},
};

/* The step borrows from the call's arguments. The rules check more than `parse` does. */
struct change {
  struct shard_step step;
  struct slot_set slots;
  size_t first_map, maps_n; /* the arguments that are maps */
};

static int copy_name(const struct admin_call *call, size_t i, char *out, size_t cap, const char *what) {
  const char *text = admin_text(call, i, cap);
  if (!text) return dw_fail(DW_INVALID, "%s must be text of at most %zu bytes", what, cap - 1);
  memcpy(out, text, strlen(text) + 1);
  return DW_OK;
}

/* Parses the option at argument i, which has a value. */
static int parse_option(const struct admin_call *call, size_t i, unsigned takes, struct shard_step *s) {
  const struct cmd *cmd = &call->cmd;
  if (takes & LOGIN && cmd_is(cmd, i, "USER"))
    return copy_name(call, i + 1, s->login.user, sizeof s->login.user, "USER");
  if (takes & LOGIN && cmd_is(cmd, i, "CREDENTIALS"))
    return copy_name(call, i + 1, s->login.credentials, sizeof s->login.credentials, "CREDENTIALS");
  if (!(takes & RATE) || !cmd_is(cmd, i, "RATE")) return dw_fail(DW_INVALID, "syntax error");
  if (cmd_number(cmd, i + 1, 0, INT64_MAX, &s->rate)) return DW_OK;
  return dw_fail(DW_INVALID, "RATE must be a number of bytes per second, or 0 for no limit");
}

/* The table's arities ensure that the required arguments exist. */
static int parse(struct admin_call *call) {
  const struct cmd *cmd = &call->cmd;
  struct change *k = call->state;
  struct shard_step *s = &k->step;
  const struct syntax *syntax = syntaxes;
  while (!cmd_is(cmd, 1, syntax->word)) syntax++;
  const unsigned takes = syntax->takes;
  size_t i = 2;
  int rc = DW_OK;
  s->kind = syntax->kind;
  s->force = s->kind == SHARD_LEARN;
  if (takes & NAME && (!(s->name = admin_text(call, i++, SHARD_NAME_BYTES)) || !shard_name_is_valid(s->name)))
    return dw_fail(DW_INVALID, "a shard's name must have 1 to %u letters, digits, _ or -", SHARD_NAME_BYTES - 1);
  if (takes & ADDRESSES) {
    if (!(s->addresses = admin_text(call, i++, DW_LINK_REMOTES_BYTES)) || !s->addresses[0])
      return dw_fail(DW_INVALID, "the list of addresses must be text of 1 to %u bytes", DW_LINK_REMOTES_BYTES - 1);
    if ((rc = address_check_peers(s->addresses))) return rc;
  }
  if (takes & SLOTS) {
    s->slots = &k->slots;
    if ((rc = slot_set_parse(cmd->argv[i], cmd->argl[i], &k->slots))) return rc;
    i++;
  }
  if (takes & FORCE && i < cmd->argc && cmd_is(cmd, i, "FORCE")) {
    s->force = true;
    i++;
  }
  s->is_planned = s->kind == SHARD_CLAIM && i < cmd->argc && cmd_is(cmd, i, "PLANNED");
  k->first_map = i += s->is_planned;
  k->maps_n = takes & MAPS ? cmd->argc - i : takes & ONE_MAP ? 1 : 0;
  if (k->maps_n > MAX_SHARDS) return dw_fail(DW_INVALID, "a command can have at most %u maps", MAX_SHARDS);
  for (i += k->maps_n; rc == DW_OK && i < cmd->argc; i += 2)
    rc = i + 1 < cmd->argc ? parse_option(call, i, takes, s) : dw_fail(DW_INVALID, "syntax error");
  return rc;
}

/* Erasures do not reach a removed shard, so it first begins to purge the values that it has held. The trial spares a
 * shard that would refuse the step. A shard that has only heard of its removal is unconfirmed, and needs no step. */
static int remove_shard(dw_engine *e, const struct shard_step *step) {
  struct shard_map *map = shard_map_create();
  int rc = map ? shard_map_read(e, map) : DW_NO_MEMORY;
  const bool needs_step = rc || map->is_confirmed || !map->shards[map->self].is_removed;
  if (rc == DW_OK && needs_step) rc = shard_map_step(map, step, shard_own_history(e), 0);
  if (rc == DW_OK && shard_map_slots(map, SLOT_FOREIGN, NULL) != SLOT_COUNT)
    rc = dw_fail(DW_CONFLICT, "this shard has been removed, but still has keys, which a purge would not delete");
  free(map);
  if (rc == DW_OK) rc = erasure_purge_files(e);
  return rc || !needs_step ? rc : shard_change(e, step, NULL);
}

static int change(struct admin_call *call) {
  struct change *k = call->state;
  struct shard_map *maps[MAX_SHARDS] = {NULL};
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < k->maps_n; i++) rc = decode_map(admin_arg(call, k->first_map + i), &maps[i]);
  struct shard_step step = k->step;
  step.others = (const struct shard_map *const *)maps;
  step.others_n = k->maps_n;
  if (rc == DW_OK) rc = step.kind == SHARD_REMOVE ? remove_shard(call->e, &step) : shard_change(call->e, &step, NULL);
  if (rc == DW_OK) shard_peers_poll_now(call->e);
  for (size_t i = 0; i < k->maps_n; i++) free(maps[i]);
  return rc;
}

/* The record leaves out maps, which are binary, and the arguments of a command that could not be parsed. */
static void audit(struct admin_call *call) {
  const struct change *k = call->state;
  char what[600];
  size_t n = (size_t)snprintf(what, sizeof what, "%s", call->name);
  for (size_t i = 2; call->started && i < call->cmd.argc && n < sizeof what; i++)
    if (i < k->first_map || i >= k->first_map + k->maps_n)
      n += (size_t)snprintf(what + n, sizeof what - n, " %.200s", (const char *)call->cmd.argv[i]);
  auth_audit_change(call->c, "setting", what, call->rc, &call->why);
}

ADMIN_COMMAND(change_command) = {.parse = parse,
                                 .run = change,
                                 .finish = audit,
                                 .state_bytes = sizeof(struct change),
                                 .operators = true,
                                 .writes = true,
                                 .reply_error = reply_change,
                                 .not_started = "the shard was not changed"};

/* A change of the map can hide any key, or send it to another cluster. */
#define CHANGES_SLOTS (ADMIN_CHANGE | PERM_READ | PERM_WRITE | EVERY_KEY)
/* The shards' login has these, with which it can also take over the slots. */
#define STOPS_SLOTS (PERM_LINK | PERM_READ | PERM_WRITE | EVERY_KEY | RECORDS_ITSELF)

/* clang-format off */
static const struct subcommand subs[] = {
    {"map", 2, ANY_USER | NEVER_DENIED, map_command, "", "Returns the shard map that this node has applied, in binary form, or nil if the cluster is not a shard.", 0},
    {"status", 2, PERM_MONITOR, status_command, "", "Returns the state of this shard, its moves and its view of the other shards as JSON, or nil.", 0},
    {"poll", 2, ANY_USER | NEVER_DENIED, poll_command, "", "Returns this node's role and a hash of its map. The nodes of the other shards send it once a second.", 0},
    {"notice", 3, STOPS_SLOTS, notice_command, "<map>", "Gives this node another shard's map. It learns new addresses, and stops serving if its shard was removed by force. The primaries of the other shards send it.", 0},
    {"serve", 2, CHANGES_SLOTS, serve_command, "", "Ends this node's wait for the other shards.", 0},
    {"parts", 2, PERM_MONITOR, parts_command, "", "Returns a short form of the erasures that this shard has made or inherited, as JSON. `dabbawal shard confirm` compares these.", 0},
    {"archived", 2, PERM_MONITOR, archived_command, "", "Like PARTS, but returns the ids of the erasures that this restored cluster lacks, and that its original or a successor has stored in this node's archive.", 0},
    {"records", 2, PERM_ADMIN | PERM_READ | EVERY_KEY, records_command, "", "Returns the records of erasures that a move would pass on, in binary form. Their reader can test whether a key was erased.", 0},
    {"inherit", 3, CHANGES_SLOTS, inherit_command, "<records>", "Stores another shard's RECORDS, as a move does. It erases nothing. Send it before CLAIM.", 0},
    {"init", -4, CHANGES_SLOTS, change_command, "<name> <host:port>[,<host:port> ...] [USER <user>] [CREDENTIALS <name>]", "Makes this cluster the first shard, with all slots. The addresses are its own Redis ports. USER and CREDENTIALS are as in LOGIN.", 0},
    {"join", -5, CHANGES_SLOTS, change_command, "<name> <host:port>[,<host:port> ...] <map> [USER <user>] [CREDENTIALS <name>]", "Makes this empty cluster a shard without slots, given another shard's map. Pass its new map to LEARN on the other shards.", 0},
    {"login", -2, CHANGES_SLOTS, change_command, "[USER <user>] [CREDENTIALS <name>]", "Sets how this shard logs in to the others. CREDENTIALS names a directory in link-credentials/ of each node's data directory.", 0},
    {"plan", -3, CHANGES_SLOTS, change_command, "<slots> [RATE <bytes-per-second>]", "Moves slots, such as 0-99,512, to this shard in the background.", 0},
    {"cancel", 3, CHANGES_SLOTS, change_command, "<slots>", "Takes slots out of this shard's plan.", 0},
    {"remove", 2, CHANGES_SLOTS, change_command, "", "Marks this shard as removed, and begins an erasure that purges its old values. It must have no slots, no copies and no plan.", 0},
    {"leave", -2, CHANGES_SLOTS, change_command, "[FORCE]", "Makes this shard an ordinary cluster. Without FORCE, it must be removed or the only shard.", 0},
    {"replace", -3, CHANGES_SLOTS, change_command, "<host:port>[,<host:port> ...] [<map> ...]", "Lets this unconfirmed cluster take over its shard's name. It serves no slot until CONFIRM.", 0},
    {"learn", -3, CHANGES_SLOTS, change_command, "<map> [<map> ...]", "Stores the news in the maps of other shards, and waits until no failover can lose them.", 0},
    {"confirm", -2, CHANGES_SLOTS, change_command, "[FORCE] [<map> ...]", "After REPLACE, serves the slots that have not moved away. It needs the map of each other shard; FORCE has no effect.", 0},
    {"claim", -3, CHANGES_SLOTS, change_command, "<slots> [FORCE] [PLANNED] [<map> ...]", "Makes this shard the owner of slots that no shard serves. It needs the map of each other shard; FORCE has no effect. To exclude a simultaneous claim, PLAN the slots, read the maps, and give PLANNED.", 0},
};

static struct cmd_spec specs[] = {
    CONTAINER("dw.shard", CMD_BAD_MULTI | CMD_SECRET, NULL, "dabbawal", "Shows and changes the shard map. Send changes to the shard's primary. `dabbawal shard` uses this command.", "Not in Redis.", subs),
};
/* clang-format on */
COMMAND_LIST(shard_commands, specs);
