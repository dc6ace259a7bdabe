/* See event_setting.h. */
#include "replication/router/pubsub/event_setting.h"

#include "replication/client/request.h"
#include "replication/router/pubsub/pubsub_frame.h"
#include "replication/router/router.h"
#include "replication/server/config/event_classes.h"
#include "replication/server/resp/command.h"

#define SETTING "notify-keyspace-events"
#define ATTEMPTS 8u /* a node that has just started may not know the user yet */
#define AWAITED_ATTEMPTS 3u
#define FIRST_PAUSE_MS 100ull

bool event_setting_parse(const struct cmd *cmd, uint32_t *classes) {
  bool found = false;
  if (cmd->argc < 4 || !cmd_is(cmd, 0, "config") || !cmd_is(cmd, 1, "set")) return false;
  for (size_t i = 2; i + 1 < cmd->argc; i += 2) {
    char text[64] = "";
    if (!cmd_is(cmd, i, SETTING) || cmd->argl[i + 1] >= sizeof text) continue;
    memcpy(text, cmd->argv[i + 1], cmd->argl[i + 1]);
    found = event_classes_parse(text, classes);
  }
  return found;
}

/* An attempt in progress is left to end, so that it cannot overtake the next one. */
static void start_over(struct event_target *t) {
  t->outdated = true;
  t->state = TARGET_LACKS;
  t->not_before_ms = t->failures = 0;
}

static void forget(struct event_setting *s) {
  s->exists = false;
  buf_free(&s->login);
  for (size_t node = 0; node < ROUTER_NODES; node++) start_over(&s->targets[node]);
}

void event_setting_note(struct router *r, int node, uint32_t classes, const struct buf *login) {
  struct event_setting *s = &r->event_setting;
  forget(s);
  s->exists = !login->len || buf_append(&s->login, login->data, login->len) == DW_OK;
  s->classes = r->v.nodes[node].event_classes = classes;
  s->targets[node].state = TARGET_HAS;
  s->targets[node].accepted_us = r->now_us;
  event_setting_run(r);
}

void event_setting_copy(struct event_setting *to, const struct event_setting *from) {
  to->exists = from->exists && (!from->login.len || buf_append(&to->login, from->login.data, from->login.len) == DW_OK);
  to->classes = from->classes;
}

void event_setting_probed(struct router *r, int node) {
  struct event_setting *s = &r->event_setting;
  struct event_target *t = &s->targets[node];
  const struct node_facts *n = &r->v.nodes[node];
  if (t->process != n->process) {
    start_over(t);
    /* A node that has started with other classes than last time has been given a newer setting. */
    const bool is_newer = t->process && n->event_classes && n->event_classes != t->own_classes;
    if (is_newer || n->event_classes == s->classes) t->state = TARGET_HAS;
    if (!t->process) t->own_classes = n->event_classes;
    t->process = n->process;
  }
  if (!s->exists || t->state == TARGET_LACKS || r->probes[node].sent_us <= t->accepted_us) return;
  t->state = TARGET_HAS;
  if (n->process && node == r->v.primary && n->event_classes != s->classes) forget(s);
}

bool event_setting_pending(const struct router *r, int node) {
  const struct event_target *t = &r->event_setting.targets[node];
  return r->event_setting.exists && t->state != TARGET_HAS && t->failures < AWAITED_ATTEMPTS;
}

static void wake_router(void *router) {
  ((struct router *)router)->probe_news = true;
}

static void begin_attempt(struct router *r, struct event_target *t, const char *address) {
  const struct buf *login = &r->event_setting.login;
  t->wire = (struct wire){.changed = wake_router, .owner = r};
  t->scan = (struct reply_scan){0};
  t->sets = t->outdated = false;
  t->awaited = login->len ? 2 : 1;
  wire_dial(&t->wire, r->transport, address, r->opt.node_tls);
  wire_command(&t->wire, "DW.ROUTED 0");
  if (login->len) wire_put(&t->wire, login->data, login->len);
}

static void end_attempt(struct router *r, struct event_target *t, bool accepted) {
  wire_close(&t->wire);
  t->awaited = 0;
  if (t->outdated) return;
  if (accepted)
    t->state = TARGET_ACCEPTED, t->accepted_us = r->now_us;
  else
    t->not_before_ms = r->v.now_ms + (FIRST_PAUSE_MS << t->failures++);
}

/* Call only after the login has succeeded. The command would otherwise run as the default user. */
static void send_setting(struct event_target *t, uint32_t classes) {
  char text[EVENT_CLASSES_BYTES];
  const void *argv[] = {"CONFIG", "SET", SETTING, event_classes_format(classes, text)};
  if (resp_command_append(&t->wire.out, 4, argv, (size_t[]){6, 3, sizeof SETTING - 1, strlen(text)}))
    t->wire.out_of_memory = true;
  t->sets = true;
  t->awaited = 1;
}

static void continue_attempt(struct router *r, int node) {
  struct event_target *t = &r->event_setting.targets[node];
  struct buf *in = &t->wire.in;
  struct scanned_reply reply;
  int rc = DW_OK;
  while (t->awaited && in->len && (rc = reply_scan(&t->scan, &node_replies, in->data, in->len, &reply)) == DW_OK) {
    if (in->data[0] == '-' || in->data[0] == '!') {
      if (!t->outdated && node == r->v.primary && pubsub_access_denied(in->data, reply.size)) forget(&r->event_setting);
      end_attempt(r, t, false);
      return;
    }
    t->awaited--;
    buf_consume(in, reply.size);
  }
  if (!t->awaited && !t->sets && !t->outdated) send_setting(t, r->event_setting.classes);
  wire_flush(&t->wire);
  if (!t->awaited || rc == DW_CORRUPT || t->wire.error[0] || !r->v.nodes[node].up) end_attempt(r, t, !t->awaited);
}

void event_setting_run(struct router *r) {
  for (int node = 0; node < (int)r->v.node_count; node++) {
    struct event_target *t = &r->event_setting.targets[node];
    if (t->awaited) continue_attempt(r, node);
    if (r->event_setting.exists && !t->awaited && t->state == TARGET_LACKS && t->failures < ATTEMPTS &&
        r->v.nodes[node].up && r->v.now_ms >= t->not_before_ms)
      begin_attempt(r, t, r->v.nodes[node].address);
  }
}

void event_setting_free(struct event_setting *s) {
  forget(s);
  for (size_t node = 0; node < ROUTER_NODES; node++) wire_close(&s->targets[node].wire);
}
