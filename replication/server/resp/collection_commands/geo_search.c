/* GEOSEARCH, GEORADIUS and their variants. A search reads the members in a few cells around its area (geohash.h). The
 * result is complete before the destination changes, so the destination may be the source. */
#include <limits.h>
#include <stdlib.h>

#include "replication/server/resp/collection_commands/geo.h"
#include "replication/server/resp/collection_commands/sort_buffer.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

enum search_syntax { AROUND_POINT, AROUND_MEMBER, NAMED_AREA }; /* GEORADIUS, GEORADIUSBYMEMBER, GEOSEARCH */
enum center_kind { NO_CENTER, FROM_POINT, FROM_MEMBER };
enum search_order { UNSORTED, NEAREST_FIRST, FARTHEST_FIRST };

struct search {
  struct key_command *e;
  const struct cmd *cmd;
  enum search_syntax syntax;
  bool may_store;
  struct collection source;
  int rc; /* why parsing has failed; DW_OK if it has replied with an error */

  struct geo_area area;
  struct geo_point *vertices; /* owned */
  enum center_kind center;
  enum search_order order;
  long long count; /* 0: no limit */
  bool any, with_distance, with_score, with_point, stores_distance;
  size_t destination; /* an argument index; 0: none */

  struct sort_buffer found; /* an item's score is its distance in meters, and its text is the member's encoded score */
};

/* ---- arguments ------------------------------------------------------------------------------------- */

/* The parsers return false if the command ends. Those with a pointer to an index move it to their last argument. */
static bool refuse(struct search *s, const char *error) {
  s->rc = resp_error(s->e->reply, "%s", error);
  return false;
}

static bool parse_center_point(struct search *s, size_t *i) {
  s->center = FROM_POINT;
  *i += 2;
  return geo_parse_point(s->e, s->cmd, *i - 1, &s->area.center);
}

static bool parse_center_member(struct search *s, size_t *i) {
  s->center = FROM_MEMBER;
  ++*i;
  if (!s->source.exists || (s->rc = geo_find_member(&s->source, cmd_arg(s->cmd, *i), &s->area.center)) == DW_OK)
    return true;
  if (s->rc == DW_NOT_FOUND) s->rc = resp_error(s->e->reply, "ERR member %.*s does not exist", QUOTED_ARG(s->cmd, *i));
  return false;
}

static bool parse_circle(struct search *s, size_t *i) {
  s->area.shape = GEO_CIRCLE;
  if (!parse_score(cmd_arg(s->cmd, ++*i), &s->area.radius)) return refuse(s, "ERR need numeric radius");
  if (s->area.radius < 0) return refuse(s, "ERR radius cannot be negative");
  return geo_parse_unit(s->e, s->cmd, ++*i, &s->area.unit);
}

static bool parse_box(struct search *s, size_t *i) {
  s->area.shape = GEO_BOX;
  if (!parse_score(cmd_arg(s->cmd, ++*i), &s->area.width)) return refuse(s, "ERR need numeric width");
  if (!parse_score(cmd_arg(s->cmd, ++*i), &s->area.height)) return refuse(s, "ERR need numeric height");
  if (s->area.width < 0 || s->area.height < 0) return refuse(s, "ERR height or width cannot be negative");
  return geo_parse_unit(s->e, s->cmd, ++*i, &s->area.unit);
}

static bool parse_polygon(struct search *s, size_t *i) {
  long long number;
  if (!cmd_int(s->cmd, ++*i, &number) || number < INT_MIN || number > INT_MAX)
    return refuse(s, "ERR invalid number of vertices");
  const size_t count = (size_t)number;
  if (number < 3 || count > (s->cmd->argc - *i - 1) / 2)
    return refuse(s, "ERR GEOSEARCH BYPOLYGON must have at least 3 vertices");
  free(s->vertices);
  if (!(s->vertices = calloc(count, sizeof *s->vertices))) {
    s->rc = dw_fail_nomem(count * sizeof *s->vertices);
    return false;
  }
  for (size_t k = 0; k < count; k++, *i += 2)
    if (!geo_parse_point(s->e, s->cmd, *i + 1, &s->vertices[k])) return false;
  s->area = (struct geo_area){GEO_POLYGON, geo_centroid(s->vertices, count), .unit = 1, .vertices = s->vertices, count};
  return true;
}

/* An option may be repeated, but it excludes the other options of its kind. A polygon has no center option. */
static bool parse_area_option(struct search *s, size_t *i) {
  const struct cmd *cmd = s->cmd;
  const size_t rest = cmd->argc - *i - 1;
  const enum geo_shape shape = s->area.shape;
  if (rest >= 1 && cmd_is(cmd, *i, "frommember") && s->center != FROM_POINT && shape != GEO_POLYGON)
    return parse_center_member(s, i);
  if (rest >= 2 && cmd_is(cmd, *i, "fromlonlat") && s->center != FROM_MEMBER && shape != GEO_POLYGON)
    return parse_center_point(s, i);
  if (rest >= 2 && cmd_is(cmd, *i, "byradius") && (!shape || shape == GEO_CIRCLE)) return parse_circle(s, i);
  if (rest >= 3 && cmd_is(cmd, *i, "bybox") && (!shape || shape == GEO_BOX)) return parse_box(s, i);
  if (rest >= 2 && cmd_is(cmd, *i, "bypolygon") && (!shape || shape == GEO_POLYGON) && !s->center)
    return parse_polygon(s, i);
  return refuse(s, SYNTAX_ERROR);
}

static bool names_destination(const struct cmd *cmd, size_t i) {
  return i + 1 < cmd->argc && (cmd_is(cmd, i, "store") || cmd_is(cmd, i, "storedist"));
}

static bool parse_option(struct search *s, size_t *i) {
  const struct cmd *cmd = s->cmd;
  bool *flag = cmd_is(cmd, *i, "withdist")    ? &s->with_distance
               : cmd_is(cmd, *i, "withhash")  ? &s->with_score
               : cmd_is(cmd, *i, "withcoord") ? &s->with_point
               : cmd_is(cmd, *i, "any")       ? &s->any
                                              : NULL;
  if (flag) {
    *flag = true;
  } else if (cmd_is(cmd, *i, "asc") || cmd_is(cmd, *i, "desc")) {
    s->order = cmd_is(cmd, *i, "asc") ? NEAREST_FIRST : FARTHEST_FIRST;
  } else if (*i + 1 < cmd->argc && cmd_is(cmd, *i, "count")) {
    if (!cmd_int(cmd, ++*i, &s->count)) return refuse(s, NOT_AN_INTEGER);
    if (s->count <= 0) return refuse(s, "ERR COUNT must be > 0");
  } else if (s->may_store && (s->syntax == NAMED_AREA ? cmd_is(cmd, *i, "storedist") : names_destination(cmd, *i))) {
    s->stores_distance = cmd_is(cmd, *i, "storedist");
    if (s->syntax != NAMED_AREA) s->destination = ++*i;
  } else {
    return s->syntax == NAMED_AREA ? parse_area_option(s, i) : refuse(s, SYNTAX_ERROR);
  }
  return true;
}

static bool check_options(struct search *s) {
  const bool has_area_options = s->syntax == NAMED_AREA, lacks_center = !s->center && s->area.shape != GEO_POLYGON;
  if (s->destination && (s->with_distance || s->with_score || s->with_point))
    s->rc = resp_error(s->e->reply, "ERR %s is not compatible with WITHDIST, WITHHASH and WITHCOORD options",
                       has_area_options ? "GEOSEARCHSTORE" : "STORE option in GEORADIUS");
  else if (has_area_options && (lacks_center || !s->area.shape))
    s->rc =
        resp_error(s->e->reply, "ERR exactly one of %s can be specified for %.*s",
                   lacks_center ? "FROMMEMBER or FROMLONLAT" : "BYRADIUS, BYBOX and BYPOLYGON", QUOTED_ARG(s->cmd, 0));
  else
    return !s->any || s->count || refuse(s, "ERR the ANY argument requires COUNT argument");
  return false;
}

/* `i` is the index of the source. */
static bool parse_search(struct search *s, size_t i) {
  if (s->syntax == AROUND_MEMBER && !s->source.exists)
    i += 3; /* Redis does not check the circle then */
  else if (s->syntax == AROUND_MEMBER && !(parse_center_member(s, &i) && parse_circle(s, &i)))
    return false;
  if (s->syntax == AROUND_POINT && !(parse_center_point(s, &i) && parse_circle(s, &i))) return false;
  while (++i < s->cmd->argc)
    if (!parse_option(s, &i)) return false;
  if (s->count && !s->any && !s->order) s->order = NEAREST_FIRST;
  return check_options(s);
}

/* ---- searching ------------------------------------------------------------------------------------- */

static bool has_enough(const struct search *s) {
  return s->any && sort_buffer_count(&s->found) == (size_t)s->count;
}

static int consider_member(void *search, struct slice member, double score) {
  struct search *s = search;
  uint8_t encoded[ZSET_SCORE_BYTES];
  double meters;
  int rc = key_count_work(s->e);
  if (rc || !geo_contains(&s->area, geo_point_of(score), &meters)) return rc;
  zset_score_put(score, encoded);
  rc = sort_buffer_add(&s->found, member, meters, (struct slice){encoded, sizeof encoded});
  return rc == DW_OK && has_enough(s) ? DW_NOT_FOUND : rc;
}

static int find_members(struct search *s) {
  struct geo_cell cells[GEO_MAX_CELLS];
  const size_t count = s->source.exists ? geo_cover(&s->area, cells) : 0;
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < count && !has_enough(s); i++) {
    const struct zset_range range = {
        .kind = BY_SCORE, .min.score = cells[i].from, .max = {.score = cells[i].to, .exclusive = true}, .limit = -1};
    rc = zset_walk(&s->source, &range, consider_member, s, &(uint64_t){0});
  }
  if (rc == DW_OK && s->order) sort_buffer_sort(&s->found, SCORE_ONLY, s->order == FARTHEST_FIRST);
  return rc;
}

/* ---- results --------------------------------------------------------------------------------------- */

struct hit {
  struct slice member;
  double score, distance; /* the distance is in the unit of the area */
};

static struct hit hit_at(const struct search *s, size_t i) {
  const struct slice member = sort_buffer_element(&s->found, i);
  return (struct hit){member, zset_score_of((struct slice){member.data + member.n, ZSET_SCORE_BYTES}),
                      sort_buffer_item(&s->found, i)->score / s->area.unit};
}

static int reply_hits(const struct search *s, size_t count) {
  struct key_command *e = s->e;
  const size_t details = (size_t)s->with_distance + s->with_score + s->with_point;
  int rc = resp_array(e->reply, count);
  for (size_t i = 0; rc == DW_OK && i < count; i++) {
    const struct hit hit = hit_at(s, i);
    if (details) rc = resp_array(e->reply, 1 + details);
    if (rc == DW_OK) rc = key_reply_element(e, hit.member);
    if (rc == DW_OK && s->with_distance) rc = geo_reply_distance(e, hit.distance);
    if (rc == DW_OK && s->with_score) rc = resp_int(e->reply, (long long)hit.score);
    if (rc == DW_OK && s->with_point) rc = geo_reply_point(e, geo_point_of(hit.score));
  }
  return rc;
}

/* The log calls this ZRANGESTORE, because older nodes would not know that a new operation replaces its key. */
static int store_hits(const struct search *s, size_t count) {
  struct collection target;
  int rc = key_replace(s->e, cmd_arg(s->cmd, s->destination), VALUE_ZSET, &target);
  if (rc == DW_OK) rc = collection_expect_changes(&target, count, 0);
  for (size_t i = 0; rc == DW_OK && i < count; i++) {
    const struct hit hit = hit_at(s, i);
    rc = zset_put(&target, hit.member, s->stores_distance ? hit.distance : hit.score);
  }
  if (rc == DW_OK) rc = key_save(s->e, &target, DID_ZRANGESTORE);
  collection_close(&target);
  return rc ? rc : resp_int(s->e->reply, (long long)count);
}

static int run_search(struct key_command *e, const struct cmd *cmd, enum search_syntax syntax, bool may_store) {
  struct search s = {e, cmd, syntax, may_store, .destination = syntax == NAMED_AREA && may_store};
  const size_t source = s.destination + 1;
  s.rc = key_open(e, cmd_arg(cmd, source), VALUE_ZSET, &s.source);
  if (s.rc == DW_OK && parse_search(&s, source) && (s.rc = find_members(&s)) == DW_OK) {
    const size_t count = least(sort_buffer_count(&s.found), s.count ? (size_t)s.count : SIZE_MAX);
    s.rc = s.destination ? store_hits(&s, count) : reply_hits(&s, count);
  }
  collection_close(&s.source);
  sort_buffer_free(&s.found);
  free(s.vertices);
  return s.rc;
}

static int geosearch(struct key_command *e, const struct cmd *cmd) {
  return run_search(e, cmd, NAMED_AREA, cmd_is(cmd, 0, "geosearchstore"));
}
static int georadius(struct key_command *e, const struct cmd *cmd) {
  return run_search(e, cmd, AROUND_POINT, cmd_is(cmd, 0, "georadius"));
}
static int georadiusbymember(struct key_command *e, const struct cmd *cmd) {
  return run_search(e, cmd, AROUND_MEMBER, cmd_is(cmd, 0, "georadiusbymember"));
}

/* Only the last destination is written. */
static struct key_range source_and_destination(const struct cmd *cmd) {
  struct key_range keys = {1, 2, 1, 0};
  for (size_t i = cmd_is(cmd, 0, "georadius") ? 6 : 5; i < cmd->argc; i++) {
    if (!names_destination(cmd, i)) continue;
    keys = (struct key_range){1, i + 2, i, 0};
    i++;
  }
  return keys;
}

#define AREA                                                                                                           \
  "<<FROMMEMBER member | FROMLONLAT longitude latitude> <BYRADIUS radius unit | BYBOX width height unit> | "           \
  "BYPOLYGON count longitude latitude ...>"
#define ORDER " [ASC | DESC] [COUNT count [ANY]]"
#define DETAILS " [WITHCOORD] [WITHDIST] [WITHHASH]"
#define STORE " [STORE key | STOREDIST key]"
#define READS_AND_STORES (READ_AND_WRITE | SOURCE_READ | TARGET_WRITTEN)
#define LIMITED "The memory for the matches is [limited](../guides/data-types.md#sorted-sets-and-sort)."
#define STORED LIMITED " The event of a stored result is `zrangestore`."
/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("geosearch", -7, CMD_READ, PERM_READ, run_read_command, geosearch, ONE_KEY, "geo", "key " AREA ORDER DETAILS,
            "Returns the members in a circle, box or polygon. The unit is M, KM, FT or MI. COUNT returns the nearest members or, with ANY, the first that it finds.", LIMITED),
    COMMAND("geosearchstore", -8, CMD_CHANGES, READ_AND_WRITE | STORES_RESULT, run_write_command, geosearch, TWO_KEYS, "geo", "destination source " AREA ORDER " [STOREDIST]",
            "Stores the result of GEOSEARCH as a sorted set, and returns its size. With STOREDIST, the scores are the distances.", STORED),
    COMMAND("georadius", -6, CMD_CHANGES, READS_AND_STORES, run_write_command, georadius, FIRST_KEY_AND(source_and_destination), "geo", "key longitude latitude radius unit" ORDER DETAILS STORE,
            "The older form of GEOSEARCH and GEOSEARCHSTORE with FROMLONLAT and BYRADIUS. It runs as a write even without STORE.", STORED),
    COMMAND("georadius_ro", -6, CMD_READ, PERM_READ, run_read_command, georadius, ONE_KEY, "geo", "key longitude latitude radius unit" ORDER DETAILS,
            "The same as GEORADIUS without STORE. It also runs on followers.", LIMITED),
    COMMAND("georadiusbymember", -5, CMD_CHANGES, READS_AND_STORES, run_write_command, georadiusbymember, FIRST_KEY_AND(source_and_destination), "geo", "key member radius unit" ORDER DETAILS STORE,
            "The same as GEORADIUS around a member.", STORED),
    COMMAND("georadiusbymember_ro", -5, CMD_READ, PERM_READ, run_read_command, georadiusbymember, ONE_KEY, "geo", "key member radius unit" ORDER DETAILS,
            "The same as GEORADIUS_RO around a member.", LIMITED),
};
/* clang-format on */
COMMAND_LIST(geo_search_commands, specs);
