/* Rewrites the commands of an append-only file that a node cannot run as they are: those with an expiry time
 * (load_ttl.h), and those that Redis 8 and Valkey 9 have added. A server logs a conditional write only if it has taken
 * effect, so conditions can be left out. */
#include "replication/cli/load/load_parse.h"
#include "replication/server/rdb/payload.h"

/* The stream commands whose effect depends on the state of the consumer groups. ARGV is the command without its key.
 * With ACKED, an entry is deleted only if every group has read and acknowledged it. With DELREF, it is also removed
 * from all lists of pending entries. */
static const char stream_script[] =
    "local key, name, call = KEYS[1], ARGV[1]:upper(), redis.call\n"
    "local group, at, option, ids = nil, 2, {}, {}\n"
    "if name == 'XACKDEL' or name == 'XNACK' then group, at = ARGV[2], 3 end\n"
    "while ARGV[at] do\n"
    "  local word = ARGV[at]:upper()\n"
    "  if word == 'IDS' then\n"
    "    for i = 1, ARGV[at + 1] do ids[i] = ARGV[at + 1 + i] end\n"
    "    at = at + 1 + #ids\n"
    "  else option[word] = ARGV[at + 1] or true end\n"
    "  at = at + 1\n"
    "end\n"
    "if call('EXISTS', key) == 0 then return end\n"
    "local groups = (option.ACKED or option.DELREF) and call('XINFO', 'GROUPS', key) or {}\n"
    "local function unread(id)\n"
    "  for _, g in ipairs(groups) do\n"
    "    if call('XRANGE', key, '(' .. g[8], id, 'COUNT', 1)[1] then return true end\n"
    "  end\n"
    "end\n"
    "local function release(id)\n"
    "  for _, g in ipairs(groups) do\n"
    "    if option.DELREF then call('XACK', key, g[2], id)\n"
    "    elseif call('XPENDING', key, g[2], id, id, 1)[1] then return false end\n"
    "  end\n"
    "  return option.DELREF or not unread(id)\n"
    "end\n"
    "for _, id in ipairs(ids) do\n"
    "  if name == 'XNACK' then\n"
    "    local entry = call('XPENDING', key, group, id, id, 1)[1]\n"
    "    local count = math.max((entry and entry[4] or 0) - (option.SILENT and 1 or 0), 0)\n"
    "    count = option.RETRYCOUNT or (option.FATAL or count >= 2^63) and '9223372036854775807' or count\n"
    "    if entry or option.FORCE then\n"
    "      call('XCLAIM', key, group, '', 0, id, 'TIME', 0, 'RETRYCOUNT', count, 'FORCE', 'JUSTID')\n"
    "    end\n"
    "  elseif (not group or call('XACK', key, group, id) == 1) and release(id) then call('XDEL', key, id) end\n"
    "end\n"
    "local from, length, kept = '-', call('XLEN', key), false\n"
    "while option.MINID or option.MAXLEN and length > tonumber(option.MAXLEN) do\n"
    "  local min = option.MINID and (option.MINID:find('-') and option.MINID or option.MINID .. '-0')\n"
    "  local entry = min ~= '0-0' and call('XRANGE', key, from, min and '(' .. min or '+', 'COUNT', 1)[1]\n"
    "  if not entry or option.ACKED and unread(entry[1]) then break end\n"
    "  from = '(' .. entry[1]\n"
    "  if not release(entry[1]) then kept = true\n"
    "  elseif kept then length = length - call('XDEL', key, entry[1])\n"
    "  else length = length - call('XTRIM', key, 'MAXLEN', length - 1) end\n"
    "end\n";

static struct slice argument(const struct cmd *cmd, size_t i) {
  return (struct slice){cmd->argv[i], cmd->argl[i]};
}

static void add_arguments(struct load_parser *p, const struct cmd *cmd, size_t from, size_t end) {
  for (size_t i = from; i < end; i++) load_command_add(&p->command, argument(cmd, i));
}

static void begin(struct load_parser *p, const char *name, const struct cmd *cmd, size_t key) {
  load_command_word(&p->command, name);
  load_command_add(&p->command, argument(cmd, key));
}

static int send_word(struct load_parser *p, const char *word) {
  load_command_word(&p->command, word);
  return load_command_send(&p->command);
}

/* Sends a command of this name with argument 1 and the arguments from `from` on. */
static int send_as(struct load_parser *p, const char *name, const struct cmd *cmd, size_t from) {
  begin(p, name, cmd, 1);
  add_arguments(p, cmd, from, cmd->argc);
  return load_command_send(&p->command);
}

/* ---- strings and expiry times ---------------------------------------------------------------------- */

static void add_deadline(struct load_parser *p, const struct cmd *cmd, size_t i, long long unit_ms) {
  long long time;
  if (!cmd_int(cmd, i, &time) || time <= 0)
    load_command_add(&p->command, argument(cmd, i));
  else
    load_command_format(&p->command, "%llu",
                        (unsigned long long)load_postpone(p, time > INT64_MAX / unit_ms ? (uint64_t)INT64_MAX
                                                                                        : (uint64_t)(time * unit_ms)));
}

static bool has_absolute_ttl(const struct cmd *restore) {
  size_t i = 4;
  while (i < restore->argc && !cmd_is(restore, i, "ABSTTL")) i++;
  return i < restore->argc;
}

/* PEXPIREAT, and RESTORE with ABSTTL. */
static int with_deadline(struct load_parser *p, const struct cmd *cmd) {
  add_arguments(p, cmd, 0, 2);
  add_deadline(p, cmd, 2, 1);
  add_arguments(p, cmd, 3, cmd->argc);
  return load_command_send(&p->command);
}

/* Sends SET for the key at index `key`, with the options from index `options` on. NX and XX are left out of MSETEX
 * only, where they concern all keys together. */
static int send_set(struct load_parser *p, const struct cmd *cmd, size_t key, size_t options) {
  begin(p, "SET", cmd, key);
  add_arguments(p, cmd, key + 1, key + 2);
  for (size_t i = options; i < cmd->argc; i++) {
    const bool has_value = i + 1 < cmd->argc, seconds = cmd_is(cmd, i, "EXAT");
    if (has_value && (seconds || cmd_is(cmd, i, "PXAT"))) {
      load_command_word(&p->command, "PXAT");
      add_deadline(p, cmd, ++i, seconds ? 1000 : 1);
    } else if (has_value && (cmd_is(cmd, i, "IFEQ") || cmd_is(cmd, i, "IFNE") || cmd_is(cmd, i, "IFDEQ") ||
                             cmd_is(cmd, i, "IFDNE"))) {
      i++;
    } else if (cmd_is(cmd, 0, "SET") || !(cmd_is(cmd, i, "NX") || cmd_is(cmd, i, "XX"))) {
      add_arguments(p, cmd, i, i + 1);
    }
  }
  return load_command_send(&p->command);
}

static int set(struct load_parser *p, const struct cmd *cmd) {
  return send_set(p, cmd, 1, 3);
}

static int msetex(struct load_parser *p, const struct cmd *cmd) {
  long long count;
  if (!cmd_int(cmd, 1, &count) || count < 1 || (size_t)count > (cmd->argc - 2) / 2) return send_as(p, "MSETEX", cmd, 2);
  const size_t options = 2 + 2 * (size_t)count;
  int rc = p->multi ? DW_OK : send_word(p, "MULTI");
  for (size_t key = 2; rc == DW_OK && key < options; key += 2) {
    p->keys.len = 0;
    rc = load_keys_add(&p->keys, p->database, argument(cmd, key));
    if (rc == DW_OK) rc = send_set(p, cmd, key, options);
    if (rc == DW_OK) rc = buf_append(&p->multi_keys, p->keys.data, p->keys.len);
  }
  return rc || p->multi ? rc : load_send_exec(p, (const uint8_t *)"EXEC\r\n", 6);
}

static int del(struct load_parser *p, const struct cmd *cmd) {
  return send_as(p, "DEL", cmd, cmd->argc);
}

/* ---- hashes ---------------------------------------------------------------------------------------- */

static void add_field_deadline(struct load_parser *p, const struct cmd *cmd, size_t i, long long unit_ms) {
  long long time;
  if (cmd_int(cmd, i, &time) && time > 0 && time <= INT64_MAX / unit_ms)
    load_command_format(&p->command, "%llu", (unsigned long long)load_postpone_field(p, (uint64_t)(time * unit_ms)));
  else
    add_arguments(p, cmd, i, i + 1);
}

static int hpexpireat(struct load_parser *p, const struct cmd *cmd) {
  add_arguments(p, cmd, 0, 2);
  add_field_deadline(p, cmd, 2, 1);
  add_arguments(p, cmd, 3, cmd->argc);
  return load_command_send(&p->command);
}

/* Options may also follow the fields. */
static int hsetex(struct load_parser *p, const struct cmd *cmd) {
  add_arguments(p, cmd, 0, 2);
  for (size_t i = 2, end; i < cmd->argc; i = end) {
    const size_t left = cmd->argc - i - 1;
    const bool seconds = cmd_is(cmd, i, "EXAT");
    long long count;
    end = i + 1;
    if (left && (seconds || cmd_is(cmd, i, "PXAT"))) {
      load_command_word(&p->command, "PXAT");
      add_field_deadline(p, cmd, end++, seconds ? 1000 : 1);
      continue;
    }
    if (left && cmd_is(cmd, i, "FIELDS") && cmd_int(cmd, i + 1, &count) && (size_t)count <= (left - 1) / 2)
      end += 1 + 2 * (size_t)count;
    add_arguments(p, cmd, i, end);
  }
  return load_command_send(&p->command);
}

static int find_field_ttl(void *found, const struct rdb_item *item) {
  *(bool *)found |= item->deadline_ms != 0;
  return item->type == VALUE_HASH && item->kind != RDB_REFUSED ? DW_OK : DW_NOT_FOUND;
}

struct restored_hash {
  struct load_parser *p;
  struct slice key;
  uint64_t deadline_ms;
};

static int send_restored_item(void *arg, const struct rdb_item *item) {
  const struct restored_hash *h = arg;
  struct rdb_item sent = *item;
  sent.deadline_ms = load_postpone_field(h->p, item->deadline_ms);
  return load_value_item(&h->p->dump_value, h->key, h->deadline_ms, &sent);
}

/* The times in a payload cannot be postponed, so a hash with field TTLs is sent in pieces if its times must be. */
static int restore(struct load_parser *p, const struct cmd *cmd) {
  const struct slice payload = argument(cmd, 3);
  bool has_field_ttl = false;
  long long ttl;
  if (!cmd_int(cmd, 2, &ttl) || ttl < 0 || (ttl && !has_absolute_ttl(cmd)) ||
      rdb_payload_items(payload, find_field_ttl, &has_field_ttl) || !has_field_ttl || !rdb_payload_is_intact(payload) ||
      load_postpone_field(p, 1) == 1)
    return has_absolute_ttl(cmd) ? with_deadline(p, cmd) : send_as(p, "RESTORE", cmd, 2);
  struct restored_hash h = {p, argument(cmd, 1), ttl ? load_postpone(p, (uint64_t)ttl) : 0};
  return rdb_payload_items(payload, send_restored_item, &h);
}

/* ---- streams --------------------------------------------------------------------------------------- */

static void begin_script(struct load_parser *p, const struct cmd *cmd) {
  load_command_word(&p->command, "EVAL");
  load_command_word(&p->command, stream_script);
  begin(p, "1", cmd, 1);
  add_arguments(p, cmd, 0, 1);
}

static int run_script(struct load_parser *p, const struct cmd *cmd) {
  begin_script(p, cmd);
  add_arguments(p, cmd, 2, cmd->argc);
  return load_command_send(&p->command);
}

static int omit_idempotency(struct load_parser *p, const struct cmd *cmd) {
  load_omit(p, argument(cmd, 1), RDB_IDEMPOTENCY_RECORDS);
  return DW_OK;
}

/* The indexes of the options of XADD and XTRIM. 0 means that the option is absent. */
struct trimming {
  size_t strategy, threshold, policy, no_create, end;
};

/* A server logs the exact result of an approximate trim. It leaves LIMIT in the command, but ignores it on replay. */
static struct trimming find_trimming(struct load_parser *p, const struct cmd *cmd) {
  struct trimming t = {0};
  size_t i = 2;
  for (; i < cmd->argc; i++) {
    const size_t left = cmd->argc - i - 1;
    if (left && (cmd_is(cmd, i, "MAXLEN") || cmd_is(cmd, i, "MINID"))) {
      t.strategy = i++;
      t.threshold = i += left > 1 && (cmd_is(cmd, i, "=") || cmd_is(cmd, i, "~"));
    } else if (left && cmd_is(cmd, i, "LIMIT")) {
      i++;
    } else if (left > 1 && (cmd_is(cmd, i, "IDMP") || cmd_is(cmd, i, "IDMPAUTO"))) {
      i += cmd_is(cmd, i, "IDMP") ? 2 : 1;
      omit_idempotency(p, cmd);
    } else if (cmd_is(cmd, i, "ACKED") || cmd_is(cmd, i, "DELREF")) {
      t.policy = i;
    } else if (cmd_is(cmd, i, "NOMKSTREAM")) {
      t.no_create = i;
    } else if (!cmd_is(cmd, i, "KEEPREF")) {
      break;
    }
  }
  t.end = i;
  return t;
}

static void add_option(struct load_parser *p, const struct cmd *cmd, size_t i) {
  if (i) add_arguments(p, cmd, i, i + 1);
}

static int add_or_trim(struct load_parser *p, const struct cmd *cmd) {
  const struct trimming t = find_trimming(p, cmd);
  const bool scripted = t.policy && t.strategy;
  if (!scripted || cmd_is(cmd, 0, "XADD")) {
    add_arguments(p, cmd, 0, 2);
    add_option(p, cmd, t.no_create);
    add_option(p, cmd, scripted ? 0 : t.strategy);
    add_option(p, cmd, scripted ? 0 : t.threshold);
    add_arguments(p, cmd, t.end, cmd->argc);
  }
  const int rc = load_command_send(&p->command);
  if (rc || !scripted) return rc;
  begin_script(p, cmd);
  add_option(p, cmd, t.policy);
  add_option(p, cmd, t.strategy);
  add_option(p, cmd, t.threshold);
  return load_command_send(&p->command);
}

load_rewrite_fn load_find_rewrite(const struct cmd *cmd) {
  /* clang-format off */
  static const struct {
    const char *name;
    size_t min_argc;
    load_rewrite_fn rewrite;
  } rules[] = {
      {"SET", 5, set}, {"PEXPIREAT", 3, with_deadline}, {"RESTORE", 4, restore}, {"MSETEX", 4, msetex},
      {"DELEX", 2, del}, {"DELIFEQ", 3, del},
      {"HSETEX", 6, hsetex}, {"HPEXPIREAT", 6, hpexpireat},
      {"XADD", 5, add_or_trim}, {"XTRIM", 4, add_or_trim},
      {"XDELEX", 5, run_script}, {"XACKDEL", 6, run_script}, {"XNACK", 7, run_script},
      {"XCFGSET", 2, omit_idempotency}, {"XIDMPRECORD", 2, omit_idempotency},
  };
  /* clang-format on */
  for (size_t i = 0; i < sizeof rules / sizeof *rules; i++)
    if (cmd->argc >= rules[i].min_argc && cmd_is(cmd, 0, rules[i].name)) return rules[i].rewrite;
  return NULL;
}
