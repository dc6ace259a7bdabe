/* The commands that name a hash's fields after the word FIELDS: those for the TTLs of fields, and HGETDEL. The replies
 * and the order of the checks are those of Valkey 9.1. As in Redis 8, options may also follow the fields. */
#include "engine/collections/map.h"
#include "replication/server/resp/collection_commands/collection_context.h"
#include "replication/server/resp/data_commands/expire.h"

#define WRONG_FIELD_COUNT "ERR numfields should be greater than 0 and match the provided number of fields"

enum { NO_FIELD = -2, NO_TTL = -1, NOT_CHANGED = 0, CHANGED = 1, DELETED = 2 }; /* the replies for a field */

/* ---- arguments ------------------------------------------------------------------------------------- */

enum option {
  NX = 1 << 0,
  XX = 1 << 1,
  GT = 1 << 2,
  LT = 1 << 3,
  FNX = 1 << 4,
  FXX = 1 << 5,
  KEEPTTL = 1 << 6,
  PERSIST = 1 << 7,
  EX = 1 << 8,
  PX = 1 << 9,
  EXAT = 1 << 10,
  PXAT = 1 << 11,
  TIMES = EX | PX | EXAT | PXAT
};

struct syntax {
  size_t options_at; /* the first argument that may be an option */
  unsigned options;  /* those that are allowed */
  size_t width;      /* the arguments for each field */
};

struct request {
  unsigned options;
  struct expiry_arg time;
  size_t unknown;    /* the index of the first argument that is no valid option, or 0 */
  size_t first, end; /* the arguments of the fields */
};

static unsigned option_at(const struct cmd *cmd, size_t i) {
  static const char *const words[] = {"NX",      "XX",      "GT", "LT", "FNX",  "FXX",
                                      "KEEPTTL", "PERSIST", "EX", "PX", "EXAT", "PXAT"};
  for (unsigned k = 0; k < sizeof words / sizeof *words; k++)
    if (cmd_is(cmd, i, words[k])) return 1u << k;
  return 0;
}

static void parse_options(const struct cmd *cmd, size_t i, size_t end, unsigned allowed, struct request *r) {
  for (; i < end && !r->unknown; i++) {
    const unsigned option = option_at(cmd, i) & allowed;
    r->options |= option;
    if (!option || (option & TIMES && i + 1 == end))
      r->unknown = i;
    else if (option & TIMES)
      r->time = (struct expiry_arg){++i, option & (EX | EXAT), option & (EX | PX)};
  }
}

static bool has_several(unsigned options, unsigned group) {
  return __builtin_popcount(options & group) > 1;
}

/* Returns NULL, or the error to send. */
static const char *check_options(unsigned options, unsigned allowed) {
  if (!(allowed & GT))
    return has_several(options, NX | XX) || has_several(options, FNX | FXX) ||
                   has_several(options, TIMES | KEEPTTL | PERSIST)
               ? SYNTAX_ERROR
               : NULL;
  if (options & NX && options != NX) return "ERR NX and XX, GT or LT options at the same time are not compatible";
  return has_several(options, GT | LT) ? "ERR GT and LT options at the same time are not compatible" : NULL;
}

/* Returns NULL, or the error to send. An `unknown` option comes before FIELDS. */
static const char *parse(const struct cmd *cmd, struct syntax s, struct request *r) {
  size_t at = s.options_at;
  long long count;
  *r = (struct request){0};
  while (at + 1 < cmd->argc && !cmd_is(cmd, at, "FIELDS")) at++;
  if (at + 1 >= cmd->argc) return WRONG_FIELD_COUNT;
  parse_options(cmd, s.options_at, at, s.options, r);
  const char *error = r->unknown ? SYNTAX_ERROR : check_options(r->options, s.options);
  if (error) return error;
  if (!cmd_int(cmd, at + 1, &count)) return NOT_AN_INTEGER;
  r->first = at + 2;
  if (count < 1 || (unsigned long long)count > (cmd->argc - r->first) / s.width) return WRONG_FIELD_COUNT;
  r->end = r->first + (size_t)count * s.width;
  parse_options(cmd, r->end, cmd->argc, s.options, r);
  error = r->unknown ? WRONG_FIELD_COUNT : check_options(r->options, s.options);
  r->unknown = 0;
  return error;
}

/* The time that a command gives to its fields. */
struct new_expiry {
  uint64_t ms;     /* 0 removes the TTL, unless `has_passed` is set */
  bool has_passed; /* the fields are deleted instead */
};

/* Returns false if the argument is invalid. Unlike in SET, it may be 0. */
static bool parse_time(const struct key_command *e, const struct cmd *cmd, struct expiry_arg time,
                       struct new_expiry *x) {
  long long n;
  *x = (struct new_expiry){0};
  if (!time.at) return true;
  const uint64_t now_ms = key_command_now_ms(e);
  const bool is_zero = cmd_int(cmd, time.at, &n) && !n;
  x->ms = !is_zero ? expiry_arg_time(cmd, time, now_ms) : time.from_now ? now_ms : 0;
  x->has_passed = x->ms <= key_command_expiry_ms(e);
  return x->ms || is_zero;
}

/* ---- changes --------------------------------------------------------------------------------------- */

typedef int (*fields_fn)(struct key_command *, const struct cmd *, const struct request *, struct collection *);

static int with_hash(struct key_command *e, const struct cmd *cmd, const struct request *r, fields_fn run) {
  struct collection c;
  int rc = key_open(e, cmd_arg(cmd, 1), VALUE_HASH, &c);
  if (rc == DW_OK) rc = run(e, cmd, r, &c);
  collection_close(&c);
  return rc;
}

static int parse_and_run(struct key_command *e, const struct cmd *cmd, struct syntax s, fields_fn run) {
  struct request r;
  const char *error = parse(cmd, s, &r);
  return error ? resp_error(e->reply, "%s", error) : with_hash(e, cmd, &r, run);
}

static int set_expiry(struct collection *c, struct map_entry *entry, struct new_expiry x) {
  return x.has_passed ? map_erase(c, entry) : map_set_deadline(c, entry, x.ms);
}

static enum collection_operation operation_of(struct new_expiry x) {
  return x.has_passed ? DID_HEXPIRED : x.ms ? DID_HEXPIRE : DID_HPERSIST;
}

/* A field without an expiry time counts as expiring later than any other. */
static bool conditions_hold(unsigned options, uint64_t old_ms, uint64_t new_ms) {
  if (!old_ms) return !(options & (XX | GT));
  return !(options & NX) && !(options & GT && new_ms <= old_ms) && !(options & LT && new_ms >= old_ms);
}

static int result_for(const struct request *r, const struct map_entry *entry, struct new_expiry x) {
  if (!entry->found) return NO_FIELD;
  if (!r->time.at) return entry->deadline_ms ? CHANGED : NO_TTL;
  return !conditions_hold(r->options, entry->deadline_ms, x.ms) ? NOT_CHANGED : x.has_passed ? DELETED : CHANGED;
}

/* For HPERSIST, and for the HEXPIRE family, whose time has been checked. */
static int change_expiry(struct key_command *e, const struct cmd *cmd, const struct request *r, struct collection *c) {
  struct new_expiry x;
  struct map_entry entry;
  bool changed = false;
  (void)parse_time(e, cmd, r->time, &x);
  int rc = resp_array(e->reply, r->end - r->first);
  for (size_t i = r->first; rc == DW_OK && i < r->end; i++) {
    if ((rc = map_find(c, cmd_arg(cmd, i), &entry))) break;
    const int result = result_for(r, &entry, x);
    changed |= result >= CHANGED;
    if (result >= CHANGED) rc = set_expiry(c, &entry, x);
    if (rc == DW_OK) rc = resp_int(e->reply, result);
  }
  return rc || !changed ? rc : key_save(e, c, operation_of(x));
}

static int hexpire(struct key_command *e, const struct cmd *cmd) {
  struct request r;
  struct new_expiry x;
  const char *error = parse(cmd, (struct syntax){3, NX | XX | GT | LT, 1}, &r);
  if (r.unknown) return resp_error(e->reply, "ERR Unsupported option %.*s", QUOTED_ARG(cmd, r.unknown));
  if (error) return resp_error(e->reply, "%s", error);
  r.time = (struct expiry_arg){.at = 2,
                               .seconds = cmd_is(cmd, 0, "hexpire") || cmd_is(cmd, 0, "hexpireat"),
                               .from_now = cmd_is(cmd, 0, "hexpire") || cmd_is(cmd, 0, "hpexpire")};
  if (!parse_time(e, cmd, r.time, &x)) return expiry_arg_error(e->reply, cmd, r.time);
  return with_hash(e, cmd, &r, change_expiry);
}

static int hpersist(struct key_command *e, const struct cmd *cmd) {
  return parse_and_run(e, cmd, (struct syntax){2, 0, 1}, change_expiry);
}

/* For HGETEX and HGETDEL. */
static int get_and_change(struct key_command *e, const struct cmd *cmd, const struct request *r, struct collection *c) {
  const bool deletes = cmd_is(cmd, 0, "hgetdel");
  struct new_expiry x;
  struct map_entry entry;
  bool changed = false;
  if (!parse_time(e, cmd, r->time, &x)) return expiry_arg_error(e->reply, cmd, r->time);
  x.has_passed |= deletes;
  int rc = resp_array(e->reply, r->end - r->first);
  for (size_t i = r->first; rc == DW_OK && i < r->end; i++) {
    if ((rc = map_find(c, cmd_arg(cmd, i), &entry))) break;
    rc = entry.found ? key_reply_element(e, entry.value) : resp_nil(e->reply, e->proto);
    if (rc || !entry.found || !(deletes || r->time.at || (r->options & PERSIST && entry.deadline_ms))) continue;
    changed = true;
    rc = set_expiry(c, &entry, x);
  }
  return rc || !changed ? rc : key_save(e, c, deletes ? DID_HDEL : operation_of(x));
}

static int hgetex(struct key_command *e, const struct cmd *cmd) {
  return parse_and_run(e, cmd, (struct syntax){2, TIMES | PERSIST, 1}, get_and_change);
}

static int hgetdel(struct key_command *e, const struct cmd *cmd) {
  return parse_and_run(e, cmd, (struct syntax){2, 0, 1}, get_and_change);
}

static int check_fields(const struct cmd *cmd, const struct request *r, struct collection *c, bool *holds) {
  struct map_entry entry;
  int rc = DW_OK;
  *holds = true;
  for (size_t i = r->first; r->options & (FNX | FXX) && rc == DW_OK && *holds && i < r->end; i += 2)
    if ((rc = map_find(c, cmd_arg(cmd, i), &entry)) == DW_OK) *holds = entry.found == !(r->options & FNX);
  return rc;
}

static int set_fields(struct key_command *e, const struct cmd *cmd, const struct request *r, struct collection *c) {
  struct new_expiry x;
  struct map_entry entry;
  bool holds, changed = false;
  if (r->options & (c->exists ? NX : XX)) return resp_int(e->reply, 0);
  if (!parse_time(e, cmd, r->time, &x)) return expiry_arg_error(e->reply, cmd, r->time);
  int rc = check_fields(cmd, r, c, &holds);
  for (size_t i = r->first; rc == DW_OK && holds && i < r->end; i += 2) {
    if ((rc = map_find(c, cmd_arg(cmd, i), &entry)) || (x.has_passed && !entry.found)) continue;
    changed = true;
    if (!(r->options & KEEPTTL)) entry.deadline_ms = x.ms;
    rc = x.has_passed ? map_erase(c, &entry) : map_store(c, &entry, cmd_arg(cmd, i + 1));
  }
  if (rc == DW_OK && changed) rc = key_save(e, c, x.has_passed ? DID_HEXPIRED : x.ms ? DID_HSETEX : DID_HSET);
  return rc ? rc : resp_int(e->reply, holds);
}

static int hsetex(struct key_command *e, const struct cmd *cmd) {
  return parse_and_run(e, cmd, (struct syntax){2, NX | XX | FNX | FXX | TIMES | KEEPTTL, 2}, set_fields);
}

/* ---- reading expiry times -------------------------------------------------------------------------- */

static int reply_times(struct key_command *e, const struct cmd *cmd, const struct request *r, struct collection *c) {
  const bool seconds = cmd_is(cmd, 0, "httl") || cmd_is(cmd, 0, "hexpiretime");
  const uint64_t from = cmd_is(cmd, 0, "httl") || cmd_is(cmd, 0, "hpttl") ? key_command_now_ms(e) : 0;
  struct map_entry entry;
  int rc = resp_array(e->reply, r->end - r->first);
  for (size_t i = r->first; rc == DW_OK && i < r->end; i++) {
    if ((rc = map_find(c, cmd_arg(cmd, i), &entry))) break;
    const uint64_t ms = entry.deadline_ms > from ? entry.deadline_ms - from : 0;
    rc = resp_int(e->reply, !entry.found         ? NO_FIELD
                            : !entry.deadline_ms ? NO_TTL
                                                 : (long long)(seconds ? (ms + 500) / 1000 : ms));
  }
  return rc;
}

static int httl(struct key_command *e, const struct cmd *cmd) {
  return parse_and_run(e, cmd, (struct syntax){2, 0, 1}, reply_times);
}

#define FIELDS "FIELDS numfields field [field ...]"
#define CONDITION "[NX | XX | GT | LT] "
#define TIME_OPTIONS "EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds"

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("hexpire", -6, CMD_CHANGES, PERM_WRITE, run_write_command, hexpire, ONE_KEY, "hash", "key seconds " CONDITION FIELDS,
            "Makes fields of a hash expire after the given number of seconds. The options are those of EXPIRE. Returns for each field 1 (set), 2 (deleted at once), 0 (condition not met) or -2 (missing).", "Writes the fields' values to the WAL again. Refused for linked keys."),
    COMMAND("hpexpire", -6, CMD_CHANGES, PERM_WRITE, run_write_command, hexpire, ONE_KEY, "hash", "key milliseconds " CONDITION FIELDS, "Like HEXPIRE, in milliseconds.", SAME),
    COMMAND("hexpireat", -6, CMD_CHANGES, PERM_WRITE, run_write_command, hexpire, ONE_KEY, "hash", "key unix-time-seconds " CONDITION FIELDS, "Like HEXPIRE, with a Unix time in seconds.", SAME),
    COMMAND("hpexpireat", -6, CMD_CHANGES, PERM_WRITE, run_write_command, hexpire, ONE_KEY, "hash", "key unix-time-milliseconds " CONDITION FIELDS, "Like HEXPIRE, with a Unix time in milliseconds.", SAME),
    COMMAND("hpersist", -5, CMD_CHANGES, PERM_WRITE, run_write_command, hpersist, ONE_KEY, "hash", "key " FIELDS, "Removes the expiry time of fields of a hash. Returns for each field 1 (removed), -1 (it had none) or -2 (missing).", SAME),
    COMMAND("httl", -5, CMD_READ, PERM_READ, run_read_command, httl, ONE_KEY, "hash", "key " FIELDS, "Returns for each field of a hash the seconds until it expires, -1 if it has no expiry time, or -2 if it is missing.", SAME),
    COMMAND("hpttl", -5, CMD_READ, PERM_READ, run_read_command, httl, ONE_KEY, "hash", "key " FIELDS, "Like HTTL, in milliseconds.", SAME),
    COMMAND("hexpiretime", -5, CMD_READ, PERM_READ, run_read_command, httl, ONE_KEY, "hash", "key " FIELDS, "Like HTTL, but returns Unix times in seconds.", SAME),
    COMMAND("hpexpiretime", -5, CMD_READ, PERM_READ, run_read_command, httl, ONE_KEY, "hash", "key " FIELDS, "Like HTTL, but returns Unix times in milliseconds.", SAME),
    COMMAND("hgetex", -5, CMD_CHANGES, READ_AND_WRITE, run_write_command, hgetex, ONE_KEY, "hash", "key [" TIME_OPTIONS " | PERSIST] " FIELDS,
            "Returns the values of fields of a hash, and optionally sets or removes their expiry time.", SAME),
    COMMAND("hsetex", -6, CMD_CHANGES, PERM_WRITE, run_write_command, hsetex, ONE_KEY, "hash", "key [NX | XX] [FNX | FXX] [" TIME_OPTIONS " | KEEPTTL] FIELDS numfields field value [field value ...]",
            "Sets fields of a hash and their expiry time. NX and XX test whether the key exists, and FNX and FXX test all the fields. Returns 1, or 0 if a condition is not met.", SAME),
    COMMAND("hgetdel", -5, CMD_CHANGES, READ_AND_WRITE, run_write_command, hgetdel, ONE_KEY, "hash", "key " FIELDS, "Returns the values of fields of a hash, and deletes those fields.", SAME),
};
/* clang-format on */
COMMAND_LIST(hash_expire_commands, specs);
