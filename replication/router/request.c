/* Classifies commands by the server's command table, and keeps the session state that a new link must restore. */
#include <stdio.h>

#include "replication/client/request.h"
#include "replication/router/forward_links.h"
#include "replication/router/pubsub/tracking_setup.h"
#include "replication/server/resp/access/command_catalog.h"
#include "replication/server/resp/data_commands/numbers.h"
#include "replication/server/resp/exec/refused_multi.h"

#define POLICIES_RETRY_MS 1000u

/* The commands that change the state of a connection. All others are classified by their flags. */
static const struct rule {
  const char *name, *sub;
  enum route route;
  enum effect effect;
} rules[] = {
    {"auth", NULL, TO_ANY, SETS_LOGIN},
    {"hello", NULL, TO_ANY, SETS_PROTOCOL},
    {"select", NULL, TO_ANY, SETS_DATABASE},
    {"client", "setname", TO_ANY, SETS_NAME},
    {"client", "setinfo", TO_ANY, SETS_LIBRARY},
    {"client", "capa", TO_ANY, NO_EFFECT},
    {"dw.mode", NULL, TO_ANY, SETS_MODE},
    {"dw.bulk", NULL, TO_ANY, SETS_BULK},
    {"reset", NULL, TO_ANY, RESETS},
    {"ping", NULL, TO_ANY, NO_EFFECT},
    {"dw.read", NULL, TO_ROUTER, SETS_READ_LEVEL},
    {"quit", NULL, TO_ROUTER, QUITS},
    {"wait", NULL, TO_PRIMARY, WAITS_FOR_FOLLOWERS},
    {"waitaof", NULL, TO_PRIMARY, WAITS_FOR_FOLLOWERS},
    {"dw.wait", NULL, TO_PRIMARY, WAITS_FOR_FOLLOWERS},
    {"watch", NULL, TO_PRIMARY, WATCHES},
    {"unwatch", NULL, TO_PRIMARY, UNWATCHES},
    {"multi", NULL, TO_PRIMARY, OPENS_MULTI},
    {"exec", NULL, TO_PRIMARY, EXECUTES},
    {"dw.prepare", NULL, TO_PRIMARY, EXECUTES},
    {"discard", NULL, TO_PRIMARY, DISCARDS},
    {"subscribe", NULL, TO_LISTENER, NO_EFFECT},
    {"psubscribe", NULL, TO_LISTENER, NO_EFFECT},
    {"ssubscribe", NULL, TO_LISTENER, NO_EFFECT},
    {"unsubscribe", NULL, TO_LISTENER, NO_EFFECT},
    {"punsubscribe", NULL, TO_LISTENER, NO_EFFECT},
    {"sunsubscribe", NULL, TO_LISTENER, NO_EFFECT},
    {"client", "tracking", TO_PRIMARY, SETS_TRACKING},
    {"client", "reply", TO_PRIMARY, SETS_REPLIES},
    {"client", "id", TO_PRIMARY, TELLS_ID},
    {"function", "stats", TO_PRIMARY, NO_EFFECT}, /* where FUNCTION KILL goes */
    {"dw.token", "", TO_PINNED, NO_EFFECT},       /* with any argument */
    {"monitor", NULL, TO_PINNED, NO_EFFECT},
    {"dw.feed", NULL, TO_PINNED, NO_EFFECT},
    {"dw.backup", NULL, TO_PINNED, NO_EFFECT},
    {"dw.link", "pull", TO_PINNED, NO_EFFECT},
};
#define RULES (sizeof rules / sizeof *rules)

struct traits {
  bool known, has_rule, blocks, needs_primary, own_token, scripting, idempotent, groups;
};

static const struct traits *traits_of(const struct cmd_spec *spec) {
  static struct traits all[COMMANDS_MAX]; /* only the loop thread uses it */
  struct traits *t = &all[spec->index];
  if (t->known) return t;
  t->known = true;
  for (size_t i = 0; i < RULES; i++) t->has_rule |= strcmp(rules[i].name, spec->name) == 0;
  for (size_t i = 0; catalog_category(i); i++)
    t->blocks |= strcmp(catalog_category(i), "blocking") == 0 && catalog_in_category(catalog_entry(spec, NULL), i);
  /* Cursors and cached scripts exist on one node only. */
  t->needs_primary = t->blocks || strstr(spec->args, "cursor") || strncmp(spec->args, "sha1", 4) == 0 ||
                     strcmp(spec->name, "dw.booked") == 0;
  t->scripting = strcmp(spec->group, "scripting") == 0;
  t->own_token = strncmp(spec->args, "token", 5) == 0;
  t->idempotent = name_is_among(spec->name, " dw.commit dw.abort dw.decision ");
  t->groups = write_groups_take(spec);
  return t;
}

static const struct rule *rule_of(const struct cmd *cmd) {
  for (const struct rule *r = rules; r < rules + RULES; r++)
    if (cmd_is(cmd, 0, r->name) && (!r->sub || (cmd->argc > 1 && (!r->sub[0] || cmd_is(cmd, 1, r->sub))))) return r;
  return NULL;
}

/* For a command that does not declare itself as a read or a write of keys. */
static bool may_change(const struct cmd *cmd, const struct cmd_spec *spec) {
  unsigned rights = spec->rights;
  for (size_t i = 0; spec->subs && cmd->argc > 1 && i < spec->subs->count; i++)
    if (cmd_is(cmd, 1, spec->subs->at[i].name)) rights = spec->subs->at[i].rights;
  return rights & (PERM_ADMIN | PERM_WRITE | ADMIN_WRITE | ADMIN_WRITE_WITH_ARGS);
}

/* The router decides how long a follower may wait, so WAIT is accepted and ignored. */
static bool parse_read_level(const struct cmd *cmd, struct read_level *level) {
  static const char *const names[] = {"eventual", "bounded", "session", "strong", "settled"};
  size_t kind = 0, next = 2;
  long long value = 0, wait;
  while (kind < sizeof names / sizeof *names && !cmd_is(cmd, 1, names[kind])) kind++;
  if (kind == READ_BOUNDED || (kind == READ_SESSION && cmd->argc % 2))
    if (cmd->argc < 3 || !cmd_int(cmd, next++, &value) || value < 0) return false;
  if (kind > READ_SETTLED && !cmd_is(cmd, 1, "default")) return false;
  *level = (struct read_level){kind > READ_SETTLED ? READ_SESSION : (enum read_kind)kind, (uint64_t)value};
  return cmd->argc == next || (cmd->argc == next + 2 && cmd_is(cmd, next, "wait") && cmd_int(cmd, next + 1, &wait));
}

static bool sets_valid_name(const struct cmd *cmd) {
  for (size_t i = 0; cmd->argc == 3 && i < cmd->argl[2]; i++)
    if (cmd->argv[2][i] < '!' || cmd->argv[2][i] > '~') return false;
  return cmd->argc == 3;
}

static void classify_in_multi(struct client *c, const struct cmd *cmd, const struct cmd_spec *spec, struct request *q) {
  const bool once = spec && cmd->argc == 3 && cmd_is(cmd, 0, "dw.once") && cmd_is(cmd, 2, "exec");
  unsigned db;
  if (cmd_is(cmd, 0, "dw.prepare")) { /* it cannot be repeated, so the caller aborts if it is in doubt */
    q->effect = EXECUTES;
    q->route = TO_PRIMARY;
    q->prepares = q->attempts.changes = true;
  } else if (once || cmd_is(cmd, 0, "exec")) {
    q->effect = EXECUTES;
    q->route = TO_PRIMARY;
    q->attempts.changes = c->parsed.multi_writes;
    q->wrap = !once && spec && c->parsed.multi_writes && c->router->opt.tokens;
    if (q->wrap && !c->parsed.multi_scripts) q->messages = c->parsed.multi_messages;
    /* Only the router's own token can be used to find out whether a watched transaction ran. */
    q->attempts.has_token = q->wrap || (once && !c->parsed.watching);
  } else if (q->effect != DISCARDS && q->effect != RESETS && q->effect != QUITS) {
    /* Only the reply to EXEC would tell whether tracking has changed. */
    if (q->effect == SETS_TRACKING) *q = (struct request){.route = TO_PINNED, .effect = NO_EFFECT, .level = q->level};
    if (q->route == TO_PINNED && spec && !(spec->flags & CMD_BAD_MULTI)) return;
    c->parsed.multi_writes |= q->attempts.changes;
    c->parsed.multi_scripts |= spec && traits_of(spec)->scripting;
    c->parsed.multi_messages += q->publishes;
    const bool harmless = q->effect == OPENS_MULTI || q->effect == WATCHES; /* their errors abort nothing */
    const bool selects = q->effect == SETS_DATABASE && !cmd_database(cmd, 1, &db);
    *q = (struct request){.effect = harmless ? NO_EFFECT : QUEUES,
                          .names = q->effect == SETS_NAME && sets_valid_name(cmd),
                          .selects = selects ? (int)db : -1,
                          .known = spec || resp_find(cmd->argv[0], cmd->argl[0])};
    return;
  }
  c->parsed.multi = c->parsed.watching = false;
}

/* These commands must not reach a node that has not seen the MULTI, so the router refuses them if the link is lost. */
static void classify_refused(struct client *c, const struct cmd *cmd, const struct cmd_spec *spec, struct request *q) {
  const bool ends = command_ends_transaction(cmd);
  *q = (struct request){.route = TO_ROUTER,
                        .effect = !ends                       ? NO_EFFECT
                                  : cmd_is(cmd, 0, "discard") ? DISCARDS
                                                              : EXECUTES,
                        .refused = true,
                        .harmless = !spec || !command_runs_after_refused_multi(cmd, spec)};
  c->parsed.multi_refused = !ends;
  c->parsed.watching &= !ends;
  c->parsed.barrier = true;
}

static void classify_by_flags(struct client *c, const struct cmd *cmd, const struct cmd_spec *spec, struct request *q) {
  const struct traits *t = traits_of(spec);
  q->blocks = t->blocks;
  const unsigned flags = command_flags(cmd, spec);
  if (flags & CMD_WRITE) {
    q->attempts.changes = true;
    q->wrap = c->router->opt.tokens && !t->own_token && !t->idempotent;
    q->attempts.has_token = q->wrap || t->own_token || t->idempotent;
    if (t->groups && q->wrap && !c->parsed.watching) q->group = write_groups_classify(cmd, spec);
    const struct cmd_spec *inner = cmd_is(cmd, 0, "dw.once") ? resp_find(cmd->argv[2], cmd->argl[2]) : NULL;
    if (inner) q->blocks = traits_of(inner)->blocks;
  } else if (flags & CMD_READ) {
    q->reads = true;
    q->ticket = read_point_ticket(&c->router->v.point);
    if (!c->has_level)
      q->level = read_policies_level(&c->policies, cmd, spec, primary_is_overloaded(&c->router->v), &q->weakened);
    if (!t->needs_primary && !c->parsed.watching) q->route = TO_READER;
  } else {
    q->attempts.changes = may_change(cmd, spec);
    q->publishes = spec->rights & ON_CHANNEL;
    q->sets_events = event_setting_parse(cmd, &q->event_classes);
  }
}

static void note_text(const struct client *c, const struct cmd *cmd, size_t i, struct request *q) {
  q->text_at = (uint32_t)(cmd->argv[i] - (c->wire.in.data + c->tail_at));
  q->text_n = (uint32_t)cmd->argl[i];
}

static void classify_hello(const struct client *c, const struct cmd *cmd, struct request *q) {
  for (size_t i = 2; i + 1 < cmd->argc; i += cmd_is(cmd, i, "auth") ? 3 : 2) {
    if (cmd_is(cmd, i, "auth")) q->effect = SETS_LOGIN;
    if (cmd_is(cmd, i, "setname")) note_text(c, cmd, i + 1, q);
  }
}

static void classify_script(struct client *c, const struct cmd *cmd, struct request *q) {
  const bool manages = cmd_is(cmd, 0, "script");
  size_t digests = 0, end = 0;
  c->uses_scripts = true;
  q->loads_script = manages && cmd->argc == 3 && cmd_is(cmd, 1, "load");
  q->flushes_scripts = manages && cmd_is(cmd, 1, "flush");
  if (q->loads_script || cmd_is(cmd, 0, "eval") || cmd_is(cmd, 0, "eval_ro")) note_text(c, cmd, manages ? 2 : 1, q);
  if (cmd_is(cmd, 0, "evalsha") || cmd_is(cmd, 0, "evalsha_ro")) digests = 1, end = 2;
  if (manages && (cmd_is(cmd, 1, "exists") || cmd_is(cmd, 1, "show"))) digests = 2, end = cmd->argc;
  for (size_t i = digests; i < least(end, digests + NAMED_SCRIPTS) && !c->front; i++) {
    const struct slice digest = {cmd->argv[i], cmd->argl[i]};
    if (c->lane) lane_find_script(c, digest);
    known_scripts_name(&c->router->scripts, &c->named_scripts, digest, c->router->primary_term);
  }
}

static void classify_command(struct client *c, const struct cmd *cmd, struct request *q) {
  const struct cmd_spec *spec = resp_find(cmd->argv[0], cmd->argl[0]);
  /* A node of a newer release may know a command that the router does not, and that command may write. */
  *q = (struct request){.effect = NO_EFFECT,
                        .level = c->has_level ? c->level : (struct read_level){READ_SESSION, 0},
                        .attempts.changes = !spec};
  if (spec && !arity_fits(spec->arity, cmd->argc)) spec = NULL;
  const struct rule *rule = spec && traits_of(spec)->has_rule ? rule_of(cmd) : NULL;
  if (rule) {
    q->route = rule->route;
    q->effect = rule->effect;
    q->blocks = q->effect == WAITS_FOR_FOLLOWERS;
  } else if (spec) {
    classify_by_flags(c, cmd, spec, q);
  }
  if (c->parsed.multi_refused && (!spec || q->route == TO_PINNED || !command_runs_after_refused_multi(cmd, spec))) {
    classify_refused(c, cmd, spec, q);
    return;
  }
  if (c->parsed.multi) {
    classify_in_multi(c, cmd, spec, q);
  } else if (q->effect == EXECUTES || q->effect == DISCARDS) {
    q->effect = NO_EFFECT;
  } else if (rule) {
    c->parsed.multi = q->effect == OPENS_MULTI;
    c->parsed.multi_writes = c->parsed.multi_scripts = false;
    c->parsed.multi_messages = 0;
    c->parsed.multi_refused &= q->effect != OPENS_MULTI;
    c->parsed.watching = q->effect == WATCHES || (c->parsed.watching && q->effect != UNWATCHES && q->effect != RESETS);
  }
  if (spec && traits_of(spec)->scripting) classify_script(c, cmd, q);
  c->uses_scripts |= q->effect == WATCHES; /* after MULTI it would be too late to load them */
  if (q->reads && spec && spec->flags & CMD_WALKS && cmd_is(cmd, 0, "scan") && cmd->argc % 2 == 0)
    q->scans = cmd_cursor(cmd, 1, &q->cursor);
  q->reads |= q->effect == OPENS_MULTI; /* the level cannot be set inside a transaction */
  if (q->effect == SETS_READ_LEVEL) q->valid = parse_read_level(cmd, &q->level);
  if (q->valid && cmd_is(cmd, 1, "default")) q->effect = CLEARS_READ_LEVEL;
  if (q->effect == SETS_LIBRARY && cmd->argc == 4 && cmd_is(cmd, 2, "lib-ver")) q->effect = SETS_LIBRARY_VERSION;
  if (q->effect == SETS_PROTOCOL) classify_hello(c, cmd, q);
  c->parsed.barrier = q->route == TO_ROUTER || q->route == TO_PINNED || q->effect < SETUP_SLOTS || q->effect == RESETS;
  ordering_classify(c, cmd, spec, q);
}

/* In RESP2, the node refuses most commands of a subscriber. In RESP3, PING is answered after the earlier messages. */
static bool goes_to_listener(const struct client *c, const struct cmd *cmd) {
  if (!(c->front ? front_subscribes(c) : subscriptions_exist(c)) || c->parsed.multi) return false;
  if (c->resp3) return cmd_is(cmd, 0, "ping") && !client_tracks(c);
  return !cmd_is(cmd, 0, "quit") && !(cmd->argc == 1 && cmd_is(cmd, 0, "reset"));
}

/* The router applies CLIENT REPLY itself, because it needs every reply. The node reports a wrong argument. */
static void classify_replies(const struct client *c, const struct cmd *cmd, struct request *q) {
  q->muted = c->parsed.replies != REPLIES_ON && q->effect != RESETS;
  q->replies = q->muted && c->parsed.replies == REPLIES_OFF ? REPLIES_OFF : REPLIES_ON;
  if (q->effect != SETS_REPLIES || cmd->argc != 3) return;
  if (cmd_is(cmd, 2, "on"))
    q->replies = REPLIES_ON;
  else if (cmd_is(cmd, 2, "off") || cmd_is(cmd, 2, "skip"))
    q->replies = cmd_is(cmd, 2, "off") || q->replies == REPLIES_OFF ? REPLIES_OFF : REPLIES_SKIP;
  else
    return;
  q->muted = q->replies != REPLIES_ON;
  q->route = TO_ROUTER;
}

void request_classify(struct client *c, const struct cmd *cmd, struct request *q) {
  if (goes_to_listener(c, cmd))
    *q = (struct request){.route = TO_LISTENER, .effect = NO_EFFECT};
  else
    classify_command(c, cmd, q);
  if (c->parsed.replies != REPLIES_ON || q->effect == SETS_REPLIES) classify_replies(c, cmd, q);
  q->echoes = (q->publishes && subscriptions_match(c, cmd)) || (q->messages && subscriptions_exist(c));
  c->parsed.barrier |= q->route == TO_LISTENER || q->echoes;
}

static void remember(struct client *c, struct buf *into, const void *bytes, size_t n) {
  if (buf_append(into, bytes, n)) c->wire.out_of_memory = true;
}

static void remember_setting(struct client *c, enum effect slot, const void *bytes, size_t n) {
  c->setup[slot].len = 0;
  remember(c, &c->setup[slot], bytes, n);
  if (c->subscriptions && listeners_need(slot)) subscriptions_send_setting(c, bytes, n);
  forward_close_links(c, c->node);
}

void request_copy_session(struct client *lane, const struct client *front) {
  for (enum effect slot = 0; slot < SETUP_SLOTS; slot++) {
    const struct buf *has = &lane->setup[slot], *needs = &front->setup[slot];
    if (!needs->len || (has->len == needs->len && memcmp(has->data, needs->data, has->len) == 0)) continue;
    if (lane->node != NO_NODE) forward_abandon_node(lane, "the connection's settings have changed", false);
    remember_setting(lane, slot, needs->data, needs->len);
    if (slot == SETS_LOGIN) lane->policies_until_ms = lane->idle_refused_term = 0;
  }
  lane->resp3 = front->resp3;
  lane->has_level = front->has_level;
  lane->level = front->level;
}

static void remember_name(struct client *c, const uint8_t *name, size_t n) {
  c->setup[SETS_NAME].len = 0;
  if (resp_command_append(&c->setup[SETS_NAME], 3, (const void *[]){"CLIENT", "SETNAME", name}, (size_t[]){6, 7, n}))
    c->wire.out_of_memory = true;
}

static void end_transaction(struct client *c) {
  buf_free(&c->multi);
  c->multi_count = 0;
  c->multi_name_n = 0;
  c->watching = c->watch_lost = c->multi_aborted = false;
}

/* Refuses the rest of a transaction whose MULTI has failed. The connection stays open, because a client that connects
 * again would send that rest outside a transaction. */
static void refuse_transaction(struct client *c) {
  for (size_t i = c->head + 1; i != c->tail; i++) {
    struct request *q = request_at(c, i);
    if (q->effect == RESETS || q->effect == QUITS || q->effect == MALFORMED) return;
    const bool ends = q->effect == EXECUTES || q->effect == DISCARDS;
    /* An EXEC that may have run in an earlier attempt has no token any more, so it fails as in doubt. */
    *q = (struct request){.size = q->size,
                          .muted = q->muted,
                          .route = TO_ROUTER,
                          .effect = ends ? q->effect : NO_EFFECT,
                          .attempts = {.changes = q->attempts.changes, .maybe_done = q->attempts.maybe_done},
                          .refused = true};
    if (ends) return;
  }
  c->parsed.multi = false;
  c->parsed.multi_refused = true;
}

static void apply_effect(struct client *c, const struct request *q, uint8_t type) {
  const uint8_t *bytes = c->wire.in.data + c->head_at;
  const bool ok = type != '-';
  char text[32];
  if (q->effect == SETS_TRACKING) {
    if (ok && tracking_setup_update(&c->setup[SETS_TRACKING], bytes, q->size)) c->wire.out_of_memory = true;
  } else if (q->effect == TELLS_ID) {
    if (ok && c->resp3) subscriptions_await_redirects(c);
  } else if (q->effect < SETUP_SLOTS && ok) {
    remember_setting(c, q->effect, bytes, q->size);
    if (q->effect == SETS_LOGIN) c->policies_until_ms = c->idle_refused_term = 0;
    if (type == '%' || type == '*') { /* the reply to HELLO, which may also have been the login */
      c->resp3 = type == '%';
      remember_setting(c, SETS_PROTOCOL, c->resp3 ? "HELLO 3\r\n" : "HELLO 2\r\n", 9);
      if (q->text_n) remember_name(c, bytes + q->text_at, q->text_n);
    }
  } else if (q->effect == RESETS && ok) {
    for (size_t i = 0; i < SETUP_SLOTS; i++) buf_free(&c->setup[i]);
    subscriptions_close(c);
    c->resp3 = false;
    c->has_level = c->parsed.multi_refused = false;
    c->policies_until_ms = 0;
    end_transaction(c);
    forward_close_links(c, c->node);
    if (!c->front) c->links[c->node]->has_level = c->links[c->node]->refuses = false;
  } else if (q->effect == WATCHES || q->effect == UNWATCHES) {
    c->watching = q->effect == WATCHES || (c->watching && !ok);
    c->watch_lost &= c->watching;
  } else if (q->effect == OPENS_MULTI && !ok) {
    refuse_transaction(c);
  } else if (q->effect == OPENS_MULTI) {
    c->multi_count = 1;
    c->multi_selects = -1;
  } else if (q->effect == QUEUES && c->multi_count) {
    if (q->names) c->multi_name_at = c->multi.len, c->multi_name_n = q->size;
    /* A command that failed must also abort the transaction when that is sent again. */
    remember(c, &c->multi, ok ? (const void *)bytes : "GET\r\n", ok ? q->size : 5);
    c->multi_count++;
    if (q->selects >= 0) c->multi_selects = q->selects;
  } else if (q->effect == EXECUTES || q->effect == DISCARDS) {
    if (type == '*' && c->multi_count && c->multi_selects >= 0)
      remember_setting(c, SETS_DATABASE, text, (size_t)snprintf(text, sizeof text, "SELECT %d\r\n", c->multi_selects));
    if (type == '*' && c->multi_name_n && !c->wire.out_of_memory)
      remember_setting(c, SETS_NAME, c->multi.data + c->multi_name_at, c->multi_name_n);
    if (c->node != NO_NODE) c->links[c->node]->refuses = false;
    end_transaction(c);
  }
}

/* The stored reply to a repeated EVAL does not put its script into the primary's cache. */
static void remember_script(struct client *c, const struct request *q) {
  struct router *r = c->router;
  const bool on_primary = c->on_primary && !q->attempts.maybe_done;
  known_scripts_add(&r->scripts, (struct slice){c->wire.in.data + c->head_at + q->text_at, q->text_n}, q->loads_script,
                    on_primary ? r->primary_term : 0, script_cache_bytes(r));
  c->named_scripts.version += !on_primary;
}

/* Notes what a reply says about the state of its cluster. */
static void note_reply(struct client *c, const struct request *q, const uint8_t *text, size_t n, bool from_node) {
  if (from_node && text[0] != '-') c->lacks_login = false;
  if (q->text_n && q->effect >= SETUP_SLOTS && text[0] != '-') remember_script(c, q);
  if (q->echoes) subscriptions_await_echo(c);
  if (q->sets_events && from_node && text[0] == '+')
    event_setting_note(c->router, c->node, q->event_classes, &c->setup[SETS_LOGIN]);
  if (q->scans) scan_positions_note(&c->router->scans, q->cursor, c->router->primary_term, text, n);
  if (q->flushes_scripts && text[0] != '-') known_scripts_clear(&c->router->scripts);
}

void request_finish(struct client *c, const void *reply, size_t n, bool from_node) {
  const struct request *q = request_at(c, c->head);
  const uint8_t *text = reply;
  if (q->group.size) {
    write_groups_finish(c, text, n, from_node);
    return;
  }
  if (q->effect == LOADS_POLICIES) {
    const bool loaded = read_policies_load(&c->policies, reply, n);
    c->policies_until_ms = loaded ? UINT64_MAX : c->router->v.now_ms + POLICIES_RETRY_MS;
    if (!from_node) c->policies_version = c->router->policies.version; /* the read must not wait a second time */
  } else if (c->lane) {
    lane_take_reply(c, text, n, from_node);
  } else if (q->oversized && from_node) {
    wire_put(&c->wire, c->oversized.reply, strlen(c->oversized.reply));
  } else if (!q->muted) {
    wire_put(&c->wire, reply, n);
  }
  if (!c->front) note_reply(c, q, text, n, from_node);
  if (q->effect != NO_EFFECT) apply_effect(c, q, n == 5 && text[0] == '*' && text[1] == '-' ? '_' : text[0]);
  /* The commands that were pipelined after one of these would run as another user, in another database, or without
   * their watched keys. */
  const bool needed = q->effect < SETUP_SLOTS || q->effect == RESETS || q->effect == WATCHES;
  if (!from_node && (needed || q->route == TO_PINNED || q->route == TO_LISTENER)) client_end(c, NULL);
  c->head_at += q->size;
  if (c->sent == c->head++) {
    c->sent = c->head;
    c->sent_at = c->head_at;
  }
  /* After a timeout, the requests that waited behind this one do not wait again. */
  if (from_node || (c->head == c->tail && q->effect != LOADS_POLICIES)) c->waiting_ms = c->avoid = c->failures = 0;
}

void request_answer_locally(struct client *c) {
  const struct request *q = request_at(c, c->head);
  char text[200] = "+OK\r\n";
  if (q->effect == MALFORMED)
    snprintf(text, sizeof text, "-ERR %s\r\n", c->parse_error);
  else if (q->publishes)
    snprintf(text, sizeof text, ":%u\r\n", q->receivers);
  else if (q->refused && q->effect != DISCARDS)
    snprintf(text, sizeof text, "-%s\r\n", q->effect == EXECUTES ? REFUSED_MULTI_ENDS : REFUSED_MULTI);
  else if (q->effect == SETS_READ_LEVEL && !q->valid)
    snprintf(text, sizeof text, "-ERR usage: DW.READ <EVENTUAL|BOUNDED ms|SESSION [lsn]|STRONG|SETTLED|DEFAULT>\r\n");
  if (q->valid) {
    c->level = q->level;
    c->has_level = q->effect == SETS_READ_LEVEL;
  }
  if (q->effect == MALFORMED || q->effect == QUITS) client_end(c, NULL);
  request_finish(c, text, strlen(text), false);
}
