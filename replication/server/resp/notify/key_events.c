/* See key_events.h. */
#include "replication/server/resp/notify/key_events.h"

#include <stdio.h>

#include "engine/core/engine.h"
#include "engine/collections/changes.h"
#include "engine/commit/submit/probe_write.h"
#include "engine/expiry/swept.h"
#include "engine/feed/moved.h"
#include "replication/server/config/event_classes.h"
#include "replication/server/resp/notify/string_command.h"

#define BY_KEY "__keyspace@"
#define BY_NAME "__keyevent@"
#define PREFIX_N (sizeof BY_KEY - 1) /* of both */

struct publisher {
  struct channels *channels;
  uint32_t classes;
  const struct wal_commit *commit;
  enum string_command command;
  struct added_walk increments;
  struct buf channel;
  dw_lsn lsn;
  uint32_t term;
  size_t events; /* of the commit so far */
  bool originates_here, lost;
};

struct event_key {
  uint8_t ns;
  struct slice name;
};

/* ---- messages -------------------------------------------------------------------------------------- */

static void publish_on(struct publisher *p, const char *prefix, uint8_t ns, struct slice suffix, struct slice text) {
  char head[32];
  const int n = snprintf(head, sizeof head, "%s%d__:", prefix, ns == NS_USER ? 0 : ns - NS_DATABASE_1 + 1);
  p->channel.len = 0;
  if (buf_append(&p->channel, head, (size_t)n) || buf_append(&p->channel, suffix.data, suffix.n)) {
    p->lost = true;
    return;
  }
  const struct pubsub_item m = {
      .channel = p->channel.data, .channel_n = p->channel.len, .text = text.data, .text_n = text.n};
  channels_publish_event(p->channels, &m, event_position(p->lsn, p->events++), p->term, p->originates_here);
}

static void publish(struct publisher *p, uint32_t class, const char *event, struct event_key key) {
  const struct slice name = {(const uint8_t *)event, strlen(event)};
  if (!(p->classes & class)) return;
  if (p->classes & EVENTS_BY_KEY) publish_on(p, BY_KEY, key.ns, key.name, name);
  if (p->classes & EVENTS_BY_NAME) publish_on(p, BY_NAME, key.ns, name, key.name);
}

bool key_of_event(const struct pubsub_item *m, struct slice *key) {
  if (m->channel_n < PREFIX_N) return false;
  *key = (struct slice){m->text, m->text_n};
  if (memcmp(m->channel, BY_KEY, PREFIX_N) != 0) return memcmp(m->channel, BY_NAME, PREFIX_N) == 0;
  const uint8_t *colon = memchr(m->channel, ':', m->channel_n);
  if (colon) *key = (struct slice){colon + 1, m->channel_n - (size_t)(colon + 1 - m->channel)};
  return colon != NULL;
}

static bool may_match(const struct topic_name *t, const char *prefix) {
  for (size_t i = 0; i < PREFIX_N; i++) {
    if (i == t->n) return false;
    if (t->bytes[i] != (uint8_t)prefix[i])
      return t->kind == TOPIC_PATTERN && t->bytes[i] && strchr("*?[\\", t->bytes[i]);
  }
  return true;
}

bool topic_may_have_key_events(const struct topic_name *t) {
  return t->kind != TOPIC_SHARDED && (may_match(t, BY_KEY) || may_match(t, BY_NAME));
}

bool subscribes_to_key_events(const struct subscriber *who) {
  for (enum topic_kind kind = TOPIC_CHANNEL; kind <= TOPIC_PATTERN; kind++)
    for (const struct topic_name *t = NULL; (t = subscriber_next(who, kind, t));)
      if (topic_may_have_key_events(t)) return true;
  return false;
}

/* ---- the events of a change ------------------------------------------------------------------------ */

static struct event_key key_of(const struct change *c) {
  return (struct event_key){c->ns, c->key};
}

static void publish_rename(struct publisher *p, bool move, struct event_key from, struct event_key to) {
  if (from.ns) publish(p, EVENTS_GENERIC, move ? "move_from" : "rename_from", from);
  publish(p, EVENTS_GENERIC, move ? "move_to" : "rename_to", to);
}

/* Takes the next change if it is a delete. Otherwise returns a key with the namespace 0. */
static struct event_key take_deleted_key(struct change_reader *r) {
  struct change_reader ahead = *r;
  struct change c;
  if (changes_next(&ahead, &c) || c.kind != CHANGE_KEY_DELETED) return (struct event_key){0};
  *r = ahead;
  return key_of(&c);
}

static void publish_string(struct publisher *p, struct change_reader *r, const struct change *c) {
  const struct event_key key = key_of(c);
  int64_t delta;
  switch (p->command) {
  case STRING_APPEND: publish(p, EVENTS_STRING, "append", key); break;
  case STRING_SETRANGE: publish(p, EVENTS_STRING, "setrange", key); break;
  case STRING_SETBIT: publish(p, EVENTS_STRING, "setbit", key); break;
  case STRING_INCRBYFLOAT: publish(p, EVENTS_STRING, "incrbyfloat", key); break;
  case STRING_PFADD: publish(p, EVENTS_STRING, "pfadd", key); break;
  case STRING_EXPIRY: publish(p, EVENTS_GENERIC, c->head.deadline_ms ? "expire" : "persist", key); break;
  case STRING_RENAME:
  case STRING_MOVE: publish_rename(p, p->command == STRING_MOVE, take_deleted_key(r), key); break;
  case STRING_COPY: publish(p, EVENTS_GENERIC, "copy_to", key); break;
  case STRING_RESTORE: publish(p, EVENTS_GENERIC, "restore", key); break;
  default: {
    const bool increment = added_walk_has(&p->increments, c->index, &delta);
    publish(p, EVENTS_STRING, increment ? "incrby" : "set", key);
    if (!increment && c->head.deadline_ms) publish(p, EVENTS_GENERIC, "expire", key);
  }
  }
}

/* Returns 0 for the operations that have no event in Redis. */
static uint32_t class_of(const struct collection *m) {
  switch (m->operation) {
  case DID_EXPIRE:
  case DID_PERSIST:
  case DID_COPY:
  case DID_RESTORE: return EVENTS_GENERIC;
  case DID_XREADGROUP:
  case DID_XACK:
  case DID_XCLAIM: return 0;
  default:
    return m->type == VALUE_HASH   ? EVENTS_HASH
           : m->type == VALUE_LIST ? EVENTS_LIST
           : m->type == VALUE_SET  ? EVENTS_SET
           : m->type == VALUE_ZSET ? EVENTS_ZSET
                                   : EVENTS_STREAM;
  }
}

static void publish_collection(struct publisher *p, const struct change *c) {
  const enum collection_operation operation = c->metadata.operation;
  if (operation == DID_RENAME || operation == DID_MOVE)
    publish_rename(p, operation == DID_MOVE, (struct event_key){c->old_ns, c->old_key}, key_of(c));
  else if (!c->emptied || !c->replaces) /* storing an empty result only deletes the destination */
    publish(p, class_of(&c->metadata), collection_operation_name(operation), key_of(c));
  if (operation == DID_HSETEX) publish(p, EVENTS_HASH, "hexpire", key_of(c));
  if (c->emptied) publish(p, EVENTS_GENERIC, "del", key_of(c));
}

static void publish_delete(struct publisher *p, const struct change *c) {
  switch (delete_reason_of(p->commit, c->index)) {
  case DELETE_REQUESTED: publish(p, EVENTS_GENERIC, "del", key_of(c)); break;
  case DELETE_EXPIRED: publish(p, EVENTS_EXPIRED, "expired", key_of(c)); break;
  case DELETE_EVICTED: publish(p, EVENTS_EVICTED, "evicted", key_of(c)); break;
  }
}

/* As in Redis, emptying a database has no event. Neither has a move between shards. */
bool key_events_publish(struct channels *channels, uint32_t classes, const struct applied_commit *applied) {
  const struct wal_commit *commit = &applied->commit;
  if (!channels_want_events(channels, applied->originates_here) || move_operation_of(commit)) return true;
  struct publisher p = {.channels = channels,
                        .classes = classes,
                        .commit = commit,
                        .lsn = applied->lsn,
                        .term = (uint32_t)epoch_term(applied->epoch) + 1,
                        .command = string_command_of_commit(commit),
                        .originates_here = applied->originates_here};
  struct change_reader r = changes_begin(applied->tag, commit->body, commit->body_bytes);
  struct change c;
  int rc;
  added_walk_begin(&p.increments, commit);
  while ((rc = changes_next(&r, &c)) == DW_OK) {
    if (c.kind == CHANGE_STRING || c.kind == CHANGE_SPLIT_STRING) publish_string(&p, &r, &c);
    if (c.kind == CHANGE_COLLECTION) publish_collection(&p, &c);
    if (c.kind == CHANGE_KEY_DELETED && !probe_write_is_key(c.key.data, c.key.n)) publish_delete(&p, &c);
  }
  buf_free(&p.channel);
  return rc == DW_NOT_FOUND && !p.lost;
}
