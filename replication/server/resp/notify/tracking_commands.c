/* CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO. Errors use the wording of Redis. */
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/notify/tracker.h"
#include "replication/server/resp/server_state.h"
#include "wal/base/minmax.h"

#define PREFIXES_MAX 256u /* of one connection */
#define NO_MEMORY "OOM not enough memory for CLIENT TRACKING. Use fewer prefixes, or raise --client-memory"
#define SWITCH_ERROR(what)                                                                                             \
  "ERR You can't switch " what " before disabling tracking for this client, and then re-enabling it with a different " \
  "mode."

struct request {
  unsigned mode;
  long long target_id;
  struct slice prefixes[PREFIXES_MAX];
  size_t prefix_count;
  bool resumes; /* a router repeats the command on a new connection */
};

static unsigned mode_of(const struct conn *c) {
  const struct tracker *t = c->tracker;
  return t ? t->mode : 0;
}

/* ---- checking a request; these functions return NULL or the error to send ---------------------------- */

static const char *parse_options(const struct conn *c, const struct cmd *cmd, struct request *r) {
  for (size_t i = 3; i < cmd->argc; i++) {
    const bool has_value = i + 1 < cmd->argc;
    if (cmd_is(cmd, i, "REDIRECT") && has_value) {
      if (r->target_id) return "ERR A client can only redirect to a single other client";
      if (!cmd_int(cmd, ++i, &r->target_id)) return NOT_AN_INTEGER;
      if (!r->target_id) r->target_id = -1; /* no connection has either ID */
    } else if (cmd_is(cmd, i, "PREFIX") && has_value) {
      if (r->prefix_count == PREFIXES_MAX) return "ERR a connection can track at most 256 prefixes";
      if (cmd->argl[++i] > TRACKING_PREFIX_BYTES) return "ERR a prefix can have at most 1024 bytes";
      r->prefixes[r->prefix_count++] = (struct slice){cmd->argv[i], cmd->argl[i]};
    } else if (cmd_is(cmd, i, "BCAST")) {
      r->mode |= TRACK_BCAST;
    } else if (cmd_is(cmd, i, "OPTIN")) {
      r->mode |= TRACK_OPTIN;
    } else if (cmd_is(cmd, i, "OPTOUT")) {
      r->mode |= TRACK_OPTOUT;
    } else if (cmd_is(cmd, i, "NOLOOP")) {
      r->mode |= TRACK_NOLOOP;
    } else if (c->routed && cmd_is(cmd, i, "RESUME")) {
      r->resumes = true;
    } else {
      return SYNTAX_ERROR;
    }
  }
  return NULL;
}

static const char *check_mode(const struct request *r, unsigned old) {
  const unsigned both = TRACK_OPTIN | TRACK_OPTOUT;
  if (r->prefix_count && !(r->mode & TRACK_BCAST)) return "ERR PREFIX option requires BCAST mode to be enabled";
  if (old && (old ^ r->mode) & TRACK_BCAST) return SWITCH_ERROR("BCAST mode on/off");
  if (r->mode & TRACK_BCAST && r->mode & both) return "ERR OPTIN and OPTOUT are not compatible with BCAST";
  if ((r->mode & both) == both) return "ERR You can't specify both OPTIN mode and OPTOUT mode";
  return ((r->mode | old) & both) == both ? SWITCH_ERROR("OPTIN/OPTOUT mode") : NULL;
}

/* Several connections can have the ID of a router's client. Any client can claim it, so the user matters most. */
static int target_rank(const struct conn *c, const struct conn *target) {
  return 2 * (target->access.shown == c->access.shown) + target->listens;
}

/* Another user's connection must not get this one's key names, or unexpected messages. */
const char *tracker_find_target(struct conn *c, uint64_t id, struct tracker **target) {
  const char *error = NULL;
  pthread_mutex_lock(&c->s->clients.mu);
  struct conn *other = NULL;
  for (struct conn *o = c->s->clients.head; o; o = o->all_next)
    if (o->id == id && (!other || target_rank(c, o) > target_rank(c, other))) other = o;
  tracking_lock(c->s->tracking);
  if (!other)
    error = "ERR The client ID you want redirect to does not exist";
  else if (other->access.shown != c->access.shown)
    error = "NOPERM the client that you want to redirect to is not logged in as the same user";
  else if ((*target = tracker_of(other)))
    (*target)->refs++;
  else
    error = NO_MEMORY;
  if (!error) (*target)->listens = other->listens;
  tracking_unlock(c->s->tracking);
  pthread_mutex_unlock(&c->s->clients.mu);
  return error;
}

/* ---- prefixes -------------------------------------------------------------------------------------- */

/* Sends the error if one prefix begins with the other. */
static bool refuse_overlap(struct conn *c, struct slice a, struct slice b, const char *which) {
  if (memcmp(a.data, b.data, least(a.n, b.n)) != 0) return false;
  conn_error(c, "ERR Prefix '%.*s' overlaps with %s prefix '%.*s'. Prefixes for a single client must not overlap.",
             (int)least(a.n, 128), (const char *)a.data, which, (int)least(b.n, 128), (const char *)b.data);
  return true;
}

/* Only the connection's loop changes its prefixes, so it needs no lock to read them. */
static size_t count_prefixes(const struct tracker *t) {
  struct slice name;
  size_t count = 0;
  for (const struct interest *i = NULL; t && (i = tracking_table_next_prefix(&t->entry, i, &name));) count++;
  return count;
}

/* Returns false if an error has been sent. */
static bool check_prefixes(struct conn *c, const struct request *r) {
  const struct tracker *t = c->tracker;
  struct slice old;
  if (count_prefixes(t) + r->prefix_count > PREFIXES_MAX) {
    conn_error(c, "ERR a connection can track at most %u prefixes", PREFIXES_MAX);
    return false;
  }
  for (size_t k = 0; k < r->prefix_count; k++) {
    for (const struct interest *i = NULL; t && (i = tracking_table_next_prefix(&t->entry, i, &old));)
      if (refuse_overlap(c, r->prefixes[k], old, "an existing")) return false;
    for (size_t other = k + 1; other < r->prefix_count; other++)
      if (refuse_overlap(c, r->prefixes[k], r->prefixes[other], "another provided")) return false;
  }
  return true;
}

/* ---- the commands ---------------------------------------------------------------------------------- */

/* Creates the tracker and adds the prefixes. Returns false, and adds none, if memory runs out. */
static bool prepare(struct conn *c, const struct request *r) {
  struct tracking *all = c->s->tracking;
  size_t added = 0;
  tracking_lock(all);
  struct tracker *t = tracker_of(c);
  while (t && added < r->prefix_count && tracker_add_prefix(t, r->prefixes[added])) added++;
  const bool done = t && added == r->prefix_count;
  for (; !done && added; added--) (void)tracking_table_remove_any(&all->table, &t->entry, INTEREST_PREFIX);
  tracking_unlock(all);
  return done;
}

/* Any key may have changed since the earlier connection was lost, and so may a CLIENT CACHING YES. */
static void resume(struct tracker *t) {
  t->caching_command = t->mode & TRACK_OPTIN;
  tracking_lock(t->all);
  inbox_add_all_keys(t, &t->own);
  tracking_unlock(t->all);
}

static enum handled turn_on(struct conn *c, const struct cmd *cmd, struct request *r) {
  struct tracker *target = NULL;
  const uint64_t id = (uint64_t)r->target_id;
  const char *error = check_mode(r, mode_of(c));
  if (!error && !check_prefixes(c, r)) return HANDLED;
  if (r->mode & TRACK_BCAST && !r->prefix_count) r->prefixes[r->prefix_count++] = (struct slice){cmd->argv[0], 0};
  /* A resumed connection looks for its target when it sends the invalidation below. */
  if (!error && id && id != c->id && !r->resumes) error = tracker_find_target(c, id, &target);
  if (!error && !prepare(c, r)) error = NO_MEMORY;
  if (error) {
    tracker_release(target);
    return conn_error(c, "%s", error);
  }
  tracking_on(c, r->mode, target, id);
  if (r->resumes) resume(c->tracker);
  return reply_ok(c, cmd);
}

enum handled client_tracking(struct conn *c, const struct cmd *cmd) {
  struct request r = {.mode = TRACK_ON};
  const char *error = parse_options(c, cmd, &r);
  if (c->closing) return HANDLED; /* an earlier command of the same transaction has closed the connection */
  if (!error && cmd_is(cmd, 2, "ON")) return turn_on(c, cmd, &r);
  if (error || !cmd_is(cmd, 2, "OFF")) return conn_error(c, "%s", error ? error : SYNTAX_ERROR);
  if (c->tracker) tracking_off(c);
  return reply_ok(c, cmd);
}

/* The reads of a transaction are tracked all together, so CLIENT CACHING NO inside one would affect earlier reads. */
enum handled client_caching(struct conn *c, const struct cmd *cmd) {
  struct tracker *t = c->tracker;
  const bool yes = cmd_is(cmd, 2, "YES");
  if (!mode_of(c)) {
    conn_error(c, "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode "
                  "enabled");
  } else if (!yes && !cmd_is(cmd, 2, "NO")) {
    conn_error(c, SYNTAX_ERROR);
  } else if (!(t->mode & (yes ? TRACK_OPTIN : TRACK_OPTOUT))) {
    conn_error(c, "ERR CLIENT CACHING %s is only valid when tracking is enabled in %s mode.", yes ? "YES" : "NO",
               yes ? "OPTIN" : "OPTOUT");
  } else {
    t->caching_command |= yes || !c->txn.open;
    return reply_ok(c, cmd);
  }
  return HANDLED;
}

enum handled client_getredir(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  resp_int(&c->output.buf, tracker_redirect(c->tracker));
  return HANDLED;
}

static void reply_flags(struct conn *c) {
  const struct tracker *t = c->tracker;
  const unsigned mode = mode_of(c);
  const char *flags[6] = {mode ? "on" : "off"};
  size_t n = 1;
  if (mode & TRACK_BCAST) flags[n++] = "bcast";
  if (mode & (TRACK_OPTIN | TRACK_OPTOUT)) flags[n++] = mode & TRACK_OPTIN ? "optin" : "optout";
  if (mode && t->caching_command) flags[n++] = mode & TRACK_OPTIN ? "caching-yes" : "caching-no";
  if (mode & TRACK_NOLOOP) flags[n++] = "noloop";
  if (mode && t->target_gone) flags[n++] = "broken_redirect";
  resp_set(&c->output.buf, c->proto, n);
  for (size_t i = 0; i < n; i++) resp_bulk_str(&c->output.buf, flags[i]);
}

enum handled client_trackinginfo(struct conn *c, const struct cmd *cmd) {
  struct tracker *t = c->tracker;
  struct slice prefix;
  (void)cmd;
  resp_map(&c->output.buf, c->proto, 3);
  resp_bulk_str(&c->output.buf, "flags");
  reply_flags(c);
  resp_bulk_str(&c->output.buf, "redirect");
  resp_int(&c->output.buf, tracker_redirect(t));
  resp_bulk_str(&c->output.buf, "prefixes");
  resp_array(&c->output.buf, count_prefixes(t));
  for (const struct interest *i = NULL; t && (i = tracking_table_next_prefix(&t->entry, i, &prefix));)
    resp_bulk(&c->output.buf, prefix.data, prefix.n);
  return HANDLED;
}
