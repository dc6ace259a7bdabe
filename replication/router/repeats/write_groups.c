/* See write_groups.h. */
#include "replication/router/repeats/write_groups.h"

#include "replication/router/client.h"
#include "replication/server/resp/access/command_catalog.h"
#include "wal/base/hash.h"

#define GROUP_MIN 4u /* a smaller group saves too little */
#define GROUP_MAX 64u
#define MEMBER_BYTES 2048u /* far below any limit for a key, a field or a commit */

/* These have short replies, wake no blocked client, and have the same keyspace events inside a transaction. */
static const char commands[] =
    " set setex psetex setnx incr incrby decr decrby del unlink hset hmset hincrby hdel sadd srem ";

bool write_groups_take(const struct cmd_spec *spec) {
  return name_is_among(spec->name, commands);
}

struct group_member write_groups_classify(const struct cmd *cmd, const struct cmd_spec *spec) {
  bool fits = cmd->argl[1] && (spec->last_key == 1 || cmd->argc == 2);
  for (size_t i = 3; fits && spec->rights & GET_READS && i < cmd->argc; i++) fits = !cmd_is(cmd, i, "get");
  return fits ? (struct group_member){spec, hash64(cmd->argv[1], cmd->argl[1]), 0} : (struct group_member){0};
}

static bool may_follow(const struct client *c, size_t i) {
  const struct request *q = request_at(c, i);
  if (q->group.command != request_at(c, c->sent)->group.command || q->size > MEMBER_BYTES) return false;
  if (q->group.size || q->attempts.maybe_done || q->after > c->head) return false;
  for (size_t earlier = c->sent; earlier != i; earlier++)
    if (request_at(c, earlier)->group.key_hash == q->group.key_hash) return false;
  return true;
}

static void set_members(struct client *c, unsigned size, bool in_group) {
  for (unsigned k = 1; k < size; k++) {
    struct request *q = request_at(c, c->sent + k);
    q->wrap = q->attempts.changes = q->attempts.has_token = !in_group;
    q->token_made = false;
  }
  struct request *first = request_at(c, c->sent);
  first->group.size = in_group ? size : 0;
  first->token_made = false; /* a token belongs to one command */
}

unsigned write_groups_form(struct client *c) {
  const struct request *first = request_at(c, c->sent);
  if (!first->group.command || first->attempts.maybe_done) return first->group.size; /* a repeat must not differ */
  if (first->group.size) set_members(c, first->group.size, false);
  if (c->groups_declined || c->failures || client_tracks(c) || !c->router->v.nodes[c->node].takes_groups) return 0;
  unsigned size = 0;
  while (size < GROUP_MAX && c->sent + size != c->tail && may_follow(c, c->sent + size)) size++;
  if (size >= GROUP_MIN) set_members(c, size, true);
  return first->group.size;
}

size_t write_groups_put(struct client *c, struct link *l) {
  struct request *first = request_at(c, c->sent);
  const char *opens = first->attempts.maybe_done ? "MULTI\r\n" : "DW.GROUP\r\n"; /* a repeat must not be declined */
  size_t bytes = 0;
  for (unsigned k = 0; k < first->group.size; k++) bytes += request_at(c, c->sent + k)->size;
  wire_put(&l->wire, opens, strlen(opens));
  wire_put(&l->wire, c->wire.in.data + c->sent_at, bytes);
  first->prefix += 1 + first->group.size;
  return bytes;
}

void write_groups_finish(struct client *c, const uint8_t *reply, size_t n, bool from_node) {
  const unsigned size = request_at(c, c->head)->group.size;
  struct reply_header header;
  const bool is_array = reply_header_parse(&node_replies, reply, n, &header) == DW_OK && header.values == size;
  size_t at = is_array ? header.size : 0;
  request_at(c, c->head)->group.size = 0;
  for (unsigned k = 0; k < size; k++) {
    struct scanned_reply one = {.size = n};
    /* An array is in the link's input, which has been scanned, so this scan neither fails nor changes it. */
    if (is_array) (void)reply_scan(&(struct reply_scan){0}, &node_replies, (uint8_t *)reply + at, n - at, &one);
    request_finish(c, reply + at, one.size, from_node);
    if (is_array) at += one.size;
  }
}
