/* Fuzzes how the router makes one reply of the replies of several shards. The input is a series of replies, one for
 * each part of a request. A merge stays inside them, and gives one well-formed reply if they have the expected shape.
 */
#include "fuzz/support/fuzz.h"
#include "replication/router/shards/parts.h"

#define PARTS 3u /* as many as a command between two DW.SERVED */

static struct shard_table table;
static struct router router = {.shards = &table}; /* its timeout is 0, so a SCAN fails instead of asking again */

/* Returns the number of parts. Each reply has an allocation of exactly its size. */
static size_t read_parts(uint8_t *bytes, size_t n, struct part parts[PARTS]) {
  struct scanned_reply reply;
  size_t count = 0;
  for (size_t at = 0;
       count < PARTS && reply_scan(&(struct reply_scan){0}, &node_replies, bytes + at, n - at, &reply) == DW_OK;
       at += reply.size, count++) {
    parts[count] = (struct part){.slot = key_slot(&"abc"[count], 1), .state = PART_DONE};
    parts[count].reply = (struct buf){exact_copy(bytes + at, reply.size), reply.size, reply.size};
    if (count) parts[count - 1].next = &parts[count];
  }
  return count;
}

static void check_reply(struct client *c, bool must_be_valid) {
  struct buf *out = &c->front->reply;
  struct scanned_reply reply;
  if (must_be_valid)
    CHECK(out->len && reply_scan(&(struct reply_scan){0}, &node_replies, out->data, out->len, &reply) == DW_OK &&
          reply.size == out->len);
  buf_free(out);
}

static void set_request(struct client *c, const char *command, struct part *parts) {
  c->wire.in.len = 0;
  CHECK(buf_append(&c->wire.in, command, strlen(command)) == DW_OK);
  *request_at(c, 0) = (struct request){.size = c->wire.in.len, .parts = parts};
}

static void merge_successes(struct client *c, struct part *parts, size_t count) {
  static const char *const mget[PARTS] = {"MGET a a\r\n", "MGET a b a\r\n", "MGET c a b a\r\n"};
  bool are_arrays = true;
  for (const struct part *p = parts; p; p = p->next) are_arrays &= p->reply.data[0] == '*';
  static const enum merge ways[] = {MERGE_SAME, MERGE_SUM, MERGE_LEAST, MERGE_LISTS, MERGE_RANDOM};
  for (size_t i = 0; i < sizeof ways / sizeof *ways; i++) {
    merge_replies(c, parts, ways[i]);
    check_reply(c, ways[i] != MERGE_LISTS || are_arrays);
  }
  set_request(c, mget[count - 1], parts);
  split_merge_values(c, request_at(c, 0));
  check_reply(c, false);
}

/* The scan frees the parts of a page that it cannot use, so it gets copies. */
static void merge_page(struct client *c, const struct part *parts) {
  struct part **end = &request_at(c, 0)->parts;
  set_request(c, "SCAN 0\r\n", NULL);
  for (const struct part *p = parts; p; p = p->next, end = &(*end)->next) {
    CHECK(part_add(c, 0, end, NO_SLOT));
    (*end)->reply = (struct buf){exact_copy(p->reply.data, p->reply.len), p->reply.len, p->reply.len};
  }
  struct coverage *state = fan_out_begin(c);
  CHECK(state);
  state->pass = state->rest;
  CHECK(scan_continue(c, request_at(c, 0)));
  check_reply(c, c->front->reply.len); /* without a reply, the router closes the connection */
  parts_free(c, &request_at(c, 0)->parts);
  free(state);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  if (!size) return 0;
  uint8_t *bytes = exact_copy(data, size);
  struct part parts[PARTS];
  struct request request;
  struct front front = {0};
  struct client c = {.router = &router, .front = &front, .queue = &request, .capacity = 1};
  const size_t count = read_parts(bytes, size, parts);
  resp_parser_init(&front.parser);
  if (count && merge_failure(&c, parts, true))
    check_reply(&c, true);
  else if (count)
    merge_successes(&c, parts, count);
  if (count == PARTS) merge_page(&c, parts);
  for (size_t i = 0; i < count; i++) buf_free(&parts[i].reply);
  resp_parser_free(&front.parser);
  buf_free(&c.wire.in);
  buf_free(&c.words);
  free(bytes);
  return 0;
}
