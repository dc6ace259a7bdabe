/* The geo commands that name their members: GEOADD, GEOPOS, GEOHASH and GEODIST. */
#include "replication/server/resp/collection_commands/geo.h"

#include <math.h>
#include <stdio.h>

#include "replication/server/resp/data_commands/numbers.h"

static bool parse_coordinates(const struct cmd *cmd, size_t i, struct geo_point *p) {
  return parse_score(cmd_arg(cmd, i), &p->longitude) && parse_score(cmd_arg(cmd, i + 1), &p->latitude);
}

bool geo_parse_point(struct key_command *e, const struct cmd *cmd, size_t i, struct geo_point *p) {
  if (!parse_coordinates(cmd, i, p))
    resp_error(e->reply, NOT_A_FLOAT);
  else if (!geo_is_valid(*p))
    resp_error(e->reply, "ERR invalid longitude,latitude pair %f,%f", p->longitude, p->latitude);
  else
    return true;
  return false;
}

bool geo_parse_unit(struct key_command *e, const struct cmd *cmd, size_t i, double *meters) {
  *meters = cmd_is(cmd, i, "m")    ? 1
            : cmd_is(cmd, i, "km") ? 1000
            : cmd_is(cmd, i, "ft") ? 0.3048
            : cmd_is(cmd, i, "mi") ? 1609.34
                                   : 0;
  if (*meters == 0) resp_error(e->reply, "ERR unsupported unit provided. please use M, KM, FT, MI");
  return *meters != 0;
}

int geo_find_member(struct collection *c, struct slice member, struct geo_point *p) {
  struct map_entry entry;
  const int rc = map_find(c, member, &entry);
  if (rc || !entry.found) return rc ? rc : DW_NOT_FOUND;
  *p = geo_point_of(zset_score_of(entry.value));
  return DW_OK;
}

/* Redis writes a coordinate with 17 decimal places, which is more than resp_double needs. */
static int reply_coordinate(struct key_command *e, double degrees) {
  char text[1 + LONG_DOUBLE_TEXT_BYTES] = ",";
  const size_t n = format_long_double(degrees, text + 1);
  bool fits;
  int rc = key_reply_reserve(e, n, &fits);
  if (rc || !fits) return rc;
  if (e->proto == RESP2) return resp_bulk(e->reply, text + 1, n);
  return (rc = resp_raw(e->reply, text, 1 + n)) ? rc : resp_raw(e->reply, "\r\n", 2);
}

int geo_reply_point(struct key_command *e, struct geo_point p) {
  int rc = resp_array(e->reply, 2);
  if (rc == DW_OK) rc = reply_coordinate(e, p.longitude);
  return rc ? rc : reply_coordinate(e, p.latitude);
}

int geo_reply_distance(struct key_command *e, double distance) {
  char text[32];
  const long long scaled = llrint(distance * 10000);
  const int n = snprintf(text, sizeof text, "%lld.%04lld", scaled / 10000, scaled % 10000);
  return key_reply_element(e, (struct slice){(const uint8_t *)text, (size_t)n});
}

/* ---- GEOADD ---------------------------------------------------------------------------------------- */

static double score_of_position(const struct cmd *cmd, size_t i) {
  struct geo_point p = {0};
  (void)parse_coordinates(cmd, i, &p);
  return geo_score(p);
}

static struct zset_add parse_add_options(const struct cmd *cmd) {
  struct zset_add o = {.first = 2, .score_words = 2, .score_at = score_of_position};
  for (; o.first < cmd->argc; o.first++) {
    const size_t i = o.first;
    bool *option = cmd_is(cmd, i, "nx") ? &o.nx : cmd_is(cmd, i, "xx") ? &o.xx : cmd_is(cmd, i, "ch") ? &o.ch : NULL;
    if (!option) break;
    *option = true;
  }
  return o;
}

static int add_positions(struct key_command *e, const struct cmd *cmd, struct collection *c) {
  const struct zset_add o = parse_add_options(cmd);
  return zset_add_members(e, cmd, &o, c);
}

static int geoadd(struct key_command *e, const struct cmd *cmd) {
  const struct zset_add o = parse_add_options(cmd);
  struct geo_point p;
  if (o.first == cmd->argc || (cmd->argc - o.first) % 3 || (o.nx && o.xx)) return resp_error(e->reply, SYNTAX_ERROR);
  for (size_t i = o.first; i < cmd->argc; i += 3)
    if (!geo_parse_point(e, cmd, i, &p)) return DW_OK;
  return key_add_elements(e, cmd, VALUE_ZSET, add_positions);
}

/* ---- reading members ------------------------------------------------------------------------------- */

static int reply_hash(struct key_command *e, struct geo_point p) {
  char text[GEOHASH_TEXT_BYTES];
  geo_hash_text(p, text);
  return key_reply_element(e, (struct slice){(const uint8_t *)text, sizeof text});
}

COLLECTION_COMMAND(describe_members, VALUE_ZSET) {
  const bool as_hash = cmd_is(cmd, 0, "geohash");
  int rc = resp_array(e->reply, cmd->argc - 2);
  for (size_t i = 2; rc == DW_OK && i < cmd->argc; i++) {
    struct geo_point p;
    rc = geo_find_member(c, cmd_arg(cmd, i), &p);
    if (rc == DW_OK)
      rc = as_hash ? reply_hash(e, p) : geo_reply_point(e, p);
    else if (rc == DW_NOT_FOUND)
      rc = as_hash ? resp_nil(e->reply, e->proto) : resp_nil_array(e->reply, e->proto);
  }
  return rc;
}

static int geodist(struct key_command *e, const struct cmd *cmd) {
  struct geo_point from, to;
  struct collection c;
  double unit = 1;
  if (cmd->argc > 5) return resp_error(e->reply, SYNTAX_ERROR);
  if (cmd->argc == 5 && !geo_parse_unit(e, cmd, 4, &unit)) return DW_OK;
  int rc = key_open(e, cmd_arg(cmd, 1), VALUE_ZSET, &c);
  if (rc == DW_OK) rc = geo_find_member(&c, cmd_arg(cmd, 2), &from);
  if (rc == DW_OK) rc = geo_find_member(&c, cmd_arg(cmd, 3), &to);
  if (rc == DW_OK) rc = geo_reply_distance(e, geo_distance(from, to) / unit);
  collection_close(&c);
  return rc == DW_NOT_FOUND ? resp_nil(e->reply, e->proto) : rc;
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("geoadd", -5, CMD_CHANGES, PERM_WRITE, run_mergeable_write, geoadd, ONE_KEY, "geo", "key [NX | XX] [CH] longitude latitude member [longitude latitude member ...]", "Adds members with their positions to a sorted set, and returns how many are new. The options are those of ZADD.", SAME),
    COMMAND("geopos", -2, CMD_READ, PERM_READ, run_read_command, describe_members, ONE_KEY, "geo", "key [member ...]", "Returns the longitude and latitude of each member, or nil.", SAME),
    COMMAND("geohash", -2, CMD_READ, PERM_READ, run_read_command, describe_members, ONE_KEY, "geo", "key [member ...]", "Returns the standard geohash of each member, or nil.", SAME),
    COMMAND("geodist", -4, CMD_READ, PERM_READ, run_read_command, geodist, ONE_KEY, "geo", "key member1 member2 [M | KM | FT | MI]", "Returns the distance between two members, or nil. The default unit is meters.", SAME),
};
/* clang-format on */
COMMAND_LIST(geo_commands, specs);
