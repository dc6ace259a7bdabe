/* Makes one reply of the replies of several shards. See parts.h. */
#include "engine/txn/counter.h"
#include "replication/router/shards/parts.h"
#include "replication/util/error_reply.h"

static void copy_reply(struct client *c, const struct part *p) {
  front_check(c, buf_append(&c->front->reply, p->reply.data, p->reply.len));
}

bool merge_failure(struct client *c, const struct part *parts, bool changes) {
  const struct part *failed = NULL;
  bool has_succeeded = false;
  for (const struct part *p = parts; p; p = p->next) {
    has_succeeded |= !part_failed(p);
    if (part_failed(p) && p->reply.len && (!failed || error_reply_parse(p->reply.data + 1, p->reply.len - 1).in_doubt))
      failed = p;
  }
  if (!failed) return false;
  if (!changes || !has_succeeded) {
    copy_reply(c, failed);
    return true;
  }
  c->router->v.in_doubt++;
  front_check(c, resp_error(&c->front->reply, "INDOUBT the command took effect in part, and the rest failed: %.*s",
                            (int)least(failed->reply.len - 3, 300), (const char *)failed->reply.data + 1));
  return true;
}

static struct reply_header header_at(const struct part *p, size_t at) {
  struct reply_header h = {0};
  if (at < p->reply.len) (void)reply_header_parse(&node_replies, p->reply.data + at, p->reply.len - at, &h);
  return h;
}

/* Returns the integer at the part's position, and advances over it. Anything else counts as 0. */
static int64_t next_integer(struct part *p) {
  const struct reply_header h = header_at(p, p->position);
  int64_t value;
  const bool is_valid =
      h.kind == ':' && counter_parse((const char *)p->reply.data + p->position + 1, h.size - 3, &value);
  p->position += h.size + h.body;
  return is_valid ? value : 0;
}

/* A reply that is not an array counts as an array of itself. */
static void merge_integers(struct client *c, struct part *parts, enum merge how) {
  const struct reply_header first = header_at(parts, 0);
  for (struct part *p = parts; p; p = p->next) p->position = header_at(p, 0).kind == '*' ? header_at(p, 0).size : 0;
  if (first.kind == '*') front_check(c, resp_array(&c->front->reply, first.values));
  for (size_t i = 0; i < (first.kind == '*' ? first.values : 1); i++) {
    int64_t result = next_integer(parts);
    for (struct part *p = parts->next; p; p = p->next) {
      const int64_t value = next_integer(p);
      if (how == MERGE_LEAST)
        result = value < result ? value : result;
      else if (__builtin_add_overflow(result, value, &result))
        result = INT64_MAX;
    }
    front_check(c, resp_int(&c->front->reply, result));
  }
}

static void merge_lists(struct client *c, const struct part *parts) {
  size_t count = 0;
  for (const struct part *p = parts; p; p = p->next) count += header_at(p, 0).values;
  front_check(c, resp_array(&c->front->reply, count));
  for (const struct part *p = parts; p; p = p->next) {
    const size_t start = header_at(p, 0).size;
    front_check(c, buf_append(&c->front->reply, p->reply.data + start, p->reply.len - start));
  }
}

static const struct part *choose_at_random(const struct client *c, const struct part *parts) {
  const struct part *chosen = parts;
  uint64_t random = c->router->now_us, candidates = 0;
  for (const struct part *p = parts; p; p = p->next) {
    random = hash64(&random, sizeof random);
    if (header_at(p, 0).kind != '_' && random % ++candidates == 0) chosen = p;
  }
  return chosen;
}

void merge_replies(struct client *c, struct part *parts, enum merge how) {
  if (how == MERGE_SUM || how == MERGE_LEAST)
    merge_integers(c, parts, how);
  else if (how == MERGE_LISTS)
    merge_lists(c, parts);
  else
    copy_reply(c, how == MERGE_RANDOM ? choose_at_random(c, parts) : parts);
}
