/* See key_specs.h. */
#include "replication/server/resp/commands/key_specs.h"

#include <stdio.h>

#include "replication/server/resp/data_commands/expire.h"

#define READS_AND_UPDATES "RW access update"

/* Commands whose flags do not follow from their permissions. */
static const struct {
  const char *commands, *first_key, *second_key; /* second_key NULL: all keys have the same flags */
} special[] = {
    {" strlen exists touch type watch object memory ", "RO", NULL},
    {" setex psetex mset ", "OW update", NULL},
    {" setnx msetnx ", "OW insert", NULL},
    {" append ", "RW insert", NULL},
    {" del unlink ", "RM delete", NULL},
    {" getdel ", "RW access delete", NULL},
    {" set ", READS_AND_UPDATES " variable_flags", NULL},
    {" eval evalsha ", READS_AND_UPDATES, NULL},
    {" rename ", "RW access delete", "OW update"},
    {" renamenx ", "RW access delete", "OW insert"},
    {" copy ", "RO access", "OW update"},
};

/* Returns the flags with spaces between them; NULL for the second key of a command whose keys are all alike. */
static const char *flags_of(const struct cmd_spec *spec, bool second_key) {
  char word[64];
  snprintf(word, sizeof word, " %s ", spec->name);
  for (size_t i = 0; i < sizeof special / sizeof *special; i++)
    if (strstr(special[i].commands, word)) return second_key ? special[i].second_key : special[i].first_key;
  if (second_key) return NULL;
  return !(spec->rights & PERM_WRITE) ? "RO access" : spec->rights & PERM_READ ? READS_AND_UPDATES : "RW update";
}

static void reply_flags(struct buf *out, enum resp_proto proto, const char *flags) {
  char word[32];
  size_t count = 1;
  for (const char *p = flags; *p; p++) count += *p == ' ';
  resp_set(out, proto, count);
  for (const char *p = flags; *p; p += *p == ' ') {
    const size_t n = strcspn(p, " ");
    snprintf(word, sizeof word, "%.*s", (int)n, p);
    resp_simple(out, word);
    p += n;
  }
}

static void reply_field(struct buf *out, const char *name, int value) {
  resp_bulk_str(out, name);
  resp_int(out, value);
}

static void begin_step(struct buf *out, enum resp_proto proto, const char *name, const char *type, size_t fields) {
  resp_bulk_str(out, name);
  resp_map(out, proto, 2);
  resp_bulk_str(out, "type");
  resp_bulk_str(out, type);
  resp_bulk_str(out, "spec");
  resp_map(out, proto, fields);
}

static void begin_spec(struct buf *out, enum resp_proto proto, const char *flags, int index) {
  resp_map(out, proto, 3);
  resp_bulk_str(out, "flags");
  reply_flags(out, proto, flags);
  begin_step(out, proto, "begin_search", "index", 1);
  reply_field(out, "index", index);
}

/* last: counted from `index`, or -1 for the last argument. */
static void reply_range(struct buf *out, enum resp_proto proto, const char *flags, int index, int last, int step) {
  begin_spec(out, proto, flags, index);
  begin_step(out, proto, "find_keys", "range", 3);
  reply_field(out, "lastkey", last);
  reply_field(out, "keystep", step);
  reply_field(out, "limit", 0);
}

void key_specs_reply(struct buf *out, enum resp_proto proto, const struct cmd_spec *spec,
                     const struct subcommand *sub) {
  const char *flags = flags_of(spec, false), *second = flags_of(spec, true);
  const int first = sub ? sub->key : spec->first_key;
  if (spec->flags & CMD_SCRIPT) {
    resp_set(out, proto, 1);
    begin_spec(out, proto, flags, 2);
    begin_step(out, proto, "find_keys", "keynum", 3);
    reply_field(out, "keynumidx", 0);
    reply_field(out, "firstkey", 1);
    reply_field(out, "keystep", 1);
    return;
  }
  resp_set(out, proto, !first ? 0 : second ? 2 : 1);
  if (first && (sub || second))
    reply_range(out, proto, flags, first, 0, 1);
  else if (first)
    reply_range(out, proto, flags, first, spec->last_key < 0 ? -1 : spec->last_key - first, spec->key_step);
  if (second) reply_range(out, proto, second, first + 1, 0, 1);
}

void key_flags_reply(struct buf *out, enum resp_proto proto, const struct cmd_spec *spec, const struct cmd *cmd,
                     size_t key) {
  const char *flags = key == 2 && flags_of(spec, true) ? flags_of(spec, true) : flags_of(spec, false);
  if (spec->rights & GET_READS) flags = value_options(cmd, true).get ? READS_AND_UPDATES : "OW update";
  reply_flags(out, proto, flags);
}
