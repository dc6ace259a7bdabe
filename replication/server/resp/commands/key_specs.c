/* See key_specs.h. */
#include "replication/server/resp/commands/key_specs.h"

#include <stdio.h>

#include "replication/server/resp/access/acl_check.h"
#include "replication/server/resp/access/command_catalog.h"
#include "replication/server/resp/data_commands/expire.h"
#include "replication/server/resp/protocol/map_entries.h"

#define READS_AND_UPDATES "RW access update"

/* Commands whose flags do not follow from their permissions. */
static const struct {
  const char *commands, *first_key, *later_keys; /* later_keys NULL: all keys have the same flags */
} special[] = {
    {" strlen exists touch type watch object memory hexists hlen hstrlen llen scard sismember xlen zcard ", "RO", NULL},
    {" setex psetex mset msetex restore ", "OW update", NULL},
    {" setnx msetnx ", "OW insert", NULL},
    {" append hsetex hsetnx linsert lpush lpushx pfadd rpush rpushx sadd ", "RW insert", NULL},
    {" xgroup|create xgroup|createconsumer ", "RW insert", NULL},
    {" hdel lrem ltrim srem zrem zremrangebylex zremrangebyrank zremrangebyscore ", "RW delete", NULL},
    {" xautoclaim xdel xtrim xgroup|delconsumer xgroup|destroy ", "RW delete", NULL},
    {" hexpire hpexpire hexpireat hpexpireat hpersist ", "RW update", NULL},
    {" hmset hset lset zadd xack xadd xclaim xsetid xgroup|setid ", "RW update", NULL},
    {" xreadgroup ", "RO access", NULL},
    {" del delifeq unlink ", "RM delete", NULL},
    {" lpop rpop blpop brpop lmpop blmpop spop zpopmin zpopmax bzpopmin bzpopmax zmpop bzmpop ", "RW access delete",
     NULL},
    {" getdel hgetdel ", "RW access delete", NULL},
    {" set bitfield ", READS_AND_UPDATES " variable_flags", NULL},
    {" eval evalsha fcall ", READS_AND_UPDATES, NULL},
    {" rename ", "RW access delete", "OW update"},
    {" renamenx ", "RW access delete", "OW insert"},
    {" copy sort georadius georadiusbymember ", "RO access", "OW update"},
    {" lmove blmove rpoplpush brpoplpush smove ", "RW access delete", "RW insert"},
    {" bitop sdiffstore sunionstore zdiffstore zinterstore zunionstore zrangestore ", "OW update", "RO access"},
    {" geosearchstore ", "OW update", "RO access"},
    {" pfcount ", "RW access", NULL},
    {" pfmerge ", "RW access insert", "RO access"},
    {" sinterstore ", "RW update", "RO access"},
};

/* Returns the flags with spaces between them; NULL for the later keys of a command whose keys are all alike. */
static const char *flags_of(const struct cmd_spec *spec, const struct subcommand *sub, bool later_keys) {
  const char *name = catalog_entry(spec, sub)->name;
  for (size_t i = 0; i < sizeof special / sizeof *special; i++)
    if (name_is_among(spec->name, special[i].commands) || name_is_among(name, special[i].commands))
      return later_keys ? special[i].later_keys : special[i].first_key;
  if (later_keys) return NULL;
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
  map_add_text(out, "type", type);
  resp_bulk_str(out, "spec");
  resp_map(out, proto, fields);
}

static void begin_spec(struct buf *out, enum resp_proto proto, const char *flags, const char *type, size_t fields) {
  resp_map(out, proto, 3);
  resp_bulk_str(out, "flags");
  reply_flags(out, proto, flags);
  begin_step(out, proto, "begin_search", type, fields);
}

static void reply_range_step(struct buf *out, enum resp_proto proto, int last, int step, int limit) {
  begin_step(out, proto, "find_keys", "range", 3);
  reply_field(out, "lastkey", last);
  reply_field(out, "keystep", step);
  reply_field(out, "limit", limit);
}

/* first, last: argument indexes. A negative `last` counts from the end. */
static void reply_range(struct buf *out, enum resp_proto proto, const char *flags, int first, int last, int step) {
  begin_spec(out, proto, flags, "index", 1);
  reply_field(out, "index", first);
  reply_range_step(out, proto, last < 0 ? last : last - first, step, 0);
}

/* The argument at `index` is the number of keys, which follow it. */
static void reply_counted(struct buf *out, enum resp_proto proto, const char *flags, int index, int step) {
  begin_spec(out, proto, flags, "index", 1);
  reply_field(out, "index", index);
  begin_step(out, proto, "find_keys", "keynum", 3);
  reply_field(out, "keynumidx", 0);
  reply_field(out, "firstkey", 1);
  reply_field(out, "keystep", step);
}

/* The keys follow a keyword that is not before index `from`. */
static void begin_after_keyword(struct buf *out, enum resp_proto proto, const char *flags, const char *word, int from) {
  begin_spec(out, proto, flags, "keyword", 2);
  map_add_text(out, "keyword", word);
  reply_field(out, "startfrom", from);
}

/* The keys are the first half of the arguments after STREAMS. */
static void reply_streams(struct buf *out, enum resp_proto proto, const char *flags, int from) {
  begin_after_keyword(out, proto, flags, "STREAMS", from);
  reply_range_step(out, proto, -1, 1, 2);
}

static void reply_geo_destinations(struct buf *out, enum resp_proto proto, const char *flags, int from) {
  begin_after_keyword(out, proto, flags, "STORE", from);
  reply_range_step(out, proto, 0, 1, 0);
  begin_after_keyword(out, proto, flags, "STOREDIST", from);
  reply_range_step(out, proto, 0, 1, 0);
}

/* A client must use COMMAND GETKEYS to find these keys. */
static void reply_unknown(struct buf *out, enum resp_proto proto, const char *flags) {
  begin_spec(out, proto, flags, "unknown", 0);
  begin_step(out, proto, "find_keys", "unknown", 0);
}

void key_specs_reply(struct buf *out, enum resp_proto proto, const struct cmd_spec *spec,
                     const struct subcommand *sub) {
  const char *flags = flags_of(spec, sub, false), *later = flags_of(spec, sub, true);
  const int first = sub ? sub->key : spec->first_key;
  const bool sorts = spec->rights & SORT_PATTERNS;
  const bool stores_geo = name_is_among(spec->name, " georadius georadiusbymember ");
  const bool has_keys = first || spec->find_keys || spec->flags & CMD_SCRIPT;
  resp_set(out, proto, has_keys ? 1u + sorts + stores_geo + (later != NULL) : 0);
  if (first)
    reply_range(out, proto, flags, first, sub || later ? first : spec->last_key, sub ? 1 : spec->key_step);
  else if (name_is_among(spec->name, " xread xreadgroup "))
    reply_streams(out, proto, flags, spec->flags & CMD_WRITE ? 4 : 1);
  else if (spec->flags & CMD_WRAPS)
    reply_unknown(out, proto, flags);
  else if (name_is_among(spec->name, " msetex "))
    reply_counted(out, proto, flags, 1, 2);
  else if (has_keys)
    reply_counted(out, proto, flags, spec->find_keys == keys_counted_at_1 ? 1 : 2, 1);
  if (sorts) reply_unknown(out, proto, flags); /* the keys of BY and GET patterns */
  if (!later) return;
  if (sorts)
    reply_unknown(out, proto, later);
  else if (stores_geo)
    reply_geo_destinations(out, proto, later, -spec->arity);
  else if (spec->find_keys)
    reply_counted(out, proto, later, 2, 1);
  else
    reply_range(out, proto, later, first + 1, spec->last_key, 1);
}

void key_flags_reply(struct buf *out, enum resp_proto proto, const struct cmd_spec *spec, const struct cmd *cmd,
                     bool first_key) {
  const struct subcommand *sub = subcommand_of(cmd, spec);
  const char *flags = flags_of(spec, sub, !first_key && flags_of(spec, sub, true));
  if (spec->rights & GET_READS) flags = value_options(cmd, true).reads_value ? READS_AND_UPDATES : "OW update";
  if (cmd_is(cmd, 0, "bitfield")) flags = READS_AND_UPDATES;
  reply_flags(out, proto, flags);
}
