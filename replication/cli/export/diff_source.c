/* See diff_source.h. */
#include "replication/cli/export/diff_source.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "engine/collections/encoding.h"
#include "engine/store/store.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/load/load_command.h"
#include "replication/cli/request.h"
#include "replication/server/audit/audit_line.h"
#include "replication/server/resp/command.h"
#include "replication/util/error_reply.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define CONNECT_MS 10000u
#define REPLY_BYTES (1u << 20)

struct listed_key {
  const struct diff_source *shard;
  uint64_t index;
};

static int on_reply(void *arg, const struct resp_reader *reply) {
  struct diff_source *s = arg;
  char text[300];
  s->reply = reply;
  if (!reply->has_error) return DW_OK;
  snprintf(text, sizeof text, "%.*s", (int)reply->text.len, reply->text.len ? (const char *)reply->text.data : "");
  if (error_reply_parse(reply->text.data, reply->text.len).reason == REASON_UNKNOWN_COMMAND)
    return dw_fail(DW_UNSUPPORTED, "%s does not have the command DW.DIGEST; diff needs a current dabbawal node",
                   s->name);
  return dw_fail(DW_INVALID, "%s answers: %s", s->name, text);
}

static int call_node(void *arg, const uint8_t *command, size_t n) {
  struct diff_source *s = arg;
  int rc = resp_client_queue(s->client, command, n);
  for (s->reply = NULL; rc == DW_OK && !s->reply;) rc = resp_client_pump(s->client);
  return rc;
}

static int open_node(struct diff_source *s, const char *address, struct diff_options o) {
  static const uint8_t read_strong[] = "DW.READ STRONG WAIT 60000\r\n";
  const int rc =
      resp_client_open(address, (unsigned)least(o.timeout_ms, CONNECT_MS), REPLY_BYTES, on_reply, s, &s->client);
  if (rc) return rc;
  resp_client_patience(s->client, o.timeout_ms);
  return o.strong ? call_node(s, read_strong, sizeof read_strong - 1) : DW_OK;
}

static void close_one(struct diff_source *s) {
  resp_client_close(s->client);
  resp_client_close(s->map_client);
  (void)dw_close(s->engine);
  resp_reader_free(&s->own_reader);
  buf_free(&s->bytes);
}

static void close_shards(struct diff_source *s) {
  while (s->shard_count) close_one(&s->shards[--s->shard_count]);
  free(s->shards);
  s->shards = NULL;
}

static int open_shards(struct diff_source *s) {
  close_shards(s);
  s->shards = calloc(s->owners->count, sizeof *s->shards);
  if (!s->shards) return dw_fail_nomem(s->owners->count * sizeof *s->shards);
  int rc = DW_OK;
  for (; rc == DW_OK && s->shard_count < s->owners->count; s->shard_count++) {
    struct diff_source *shard = &s->shards[s->shard_count];
    shard->name = s->owners->shards[s->shard_count].primary;
    rc = open_node(shard, shard->name, s->options);
    if (rc == DW_OK) rc = resp_client_open_as(shard->name, NULL, s->options.timeout_ms, &shard->map_client);
  }
  return rc;
}

int diff_source_open_node(struct diff_source *s, const char *name, struct diff_options o) {
  s->name = name;
  s->options = o;
  if (!(s->address = cli_node(name))) return DW_INVALID;
  int rc = open_node(s, s->address, o);
  if (rc) return rc;
  rc = o.one_shard ? shard_part_of_node(s->address, &s->part) : owners_find(s->address, o.timeout_ms, &s->owners);
  return rc || !s->owners ? rc : open_shards(s);
}

int diff_source_open(struct diff_source *s, const char *name, struct diff_options o) {
  struct stat st;
  if (stat(name, &st) || S_ISSOCK(st.st_mode)) return diff_source_open_node(s, name, o);
  s->name = name;
  s->own_reader.text_max = REPLY_BYTES;
  const int rc = cli_open_read_only(name, &s->engine);
  return rc ? rc : shard_part_of_engine(s->engine, &s->part);
}

void diff_source_close(struct diff_source *s) {
  close_one(s);
  close_shards(s);
  deployment_free(s->owners);
  free(s->address);
  buf_free(&s->end);
  buf_free(&s->listed);
}

static int ask_node(struct diff_source *s, const struct digest_request *r) {
  struct load_command c = {.send = call_node, .arg = s, .bytes = s->bytes};
  load_command_word(&c, "DW.DIGEST");
  load_command_format(&c, "%u", r->db);
  load_command_add(&c, r->from);
  load_command_add(&c, r->to);
  load_command_format(&c, "%llu", (unsigned long long)r->max_keys);
  if (r->list) load_command_word(&c, "LIST");
  const int rc = load_command_send(&c);
  s->bytes = c.bytes;
  return rc;
}

static int read_directory(struct diff_source *s, const struct digest_request *r) {
  struct range_digest *d = range_digest_create(s->engine, &(dw_read_options){0}, r);
  int rc = d ? DW_OK : dw_fail_nomem(r->from.n + r->to.n);
  bool done = false;
  size_t used;
  while (rc == DW_OK && !done) rc = range_digest_step(d, &done);
  s->bytes.len = 0;
  if (rc == DW_OK) rc = range_digest_reply(d, &s->bytes);
  range_digest_destroy(d);
  s->reply = &s->own_reader;
  return rc ? dw_fail_prefix(rc, "%s", s->name)
            : resp_reader_feed(&s->own_reader, s->bytes.data, s->bytes.len, &used, &done);
}

static struct slice element(const struct diff_source *s, size_t i) {
  struct slice text;
  text.data = resp_reader_element(s->reply, i, &text.n);
  return text;
}

struct slice diff_source_field(const struct diff_source *s, uint64_t index, unsigned field) {
  if (s->owners) {
    const struct listed_key *key = (const struct listed_key *)(const void *)s->listed.data + index;
    s = key->shard, index = key->index;
  }
  return element(s, DIGEST_FIELDS + (size_t)index * DIGEST_KEY_FIELDS + field);
}

static bool parse_count(struct slice text, uint64_t *out) {
  long long v = 0;
  const bool valid = whole_number(text.data, text.n, &v) && v >= 0;
  *out = (uint64_t)v;
  return valid;
}

uint64_t diff_source_expiry(const struct diff_source *s, uint64_t index) {
  uint64_t ms;
  return parse_count(diff_source_field(s, index, DIGEST_KEY_EXPIRY), &ms) ? ms : 0;
}

/* The next key must lie ahead, or the comparison would never end. */
static bool parse_reply(struct diff_source *s, const struct digest_request *r) {
  const size_t n = resp_reader_elements(s->reply);
  uint64_t lsn;
  if (s->reply->text_cut || n < DIGEST_FIELDS || !parse_count(element(s, DIGEST_COUNT), &s->keys) ||
      !parse_count(element(s, DIGEST_LSN), &lsn) || !parse_count(element(s, DIGEST_TIME), &s->now_ms))
    return false;
  const struct slice hash = element(s, DIGEST_HASH);
  if (!audit_unhex((const char *)hash.data, hash.n, s->hash.b, sizeof s->hash.b)) return false;
  s->changed |= s->has_lsn && lsn != s->lsn;
  s->has_lsn = true;
  s->lsn = lsn;
  s->next = element(s, DIGEST_NEXT);
  return s->keys <= r->max_keys && n == DIGEST_FIELDS + (r->list ? s->keys * DIGEST_KEY_FIELDS : 0) &&
         (!s->next.n || (s->keys && key_cmp(s->next.data, s->next.n, r->from.data, r->from.n) > 0));
}

static int digest_one(struct diff_source *s, const struct digest_request *r) {
  const int rc = s->client ? ask_node(s, r) : read_directory(s, r);
  return rc || parse_reply(s, r) ? rc : dw_fail(DW_CORRUPT, "%s sent an invalid reply to DW.DIGEST", s->name);
}

/* ---- all shards -------------------------------------------------------------------------------------- */

/* Returns DW_WRONG_SHARD if the digest may show other slots than those that the shard had in `before`. */
static int digest_shard(struct diff_source *shard, const struct shard_map *before, const struct digest_request *r) {
  const bool has_lsn = shard->has_lsn;
  const uint64_t lsn = shard->lsn;
  dw_bytes bytes;
  int rc = digest_one(shard, r);
  if (rc || (has_lsn && lsn == shard->lsn)) return rc;
  struct shard_map *map = shard_map_create();
  rc = map ? resp_client_ask(shard->map_client, WORDS("DW.SHARD", "MAP"), &bytes) : DW_NO_MEMORY;
  if (rc == DW_OK) rc = shard_map_decode(bytes.data, bytes.size, map);
  if (rc == DW_OK && !owner_is_unchanged(before, map)) rc = DW_WRONG_SHARD;
  free(map);
  return rc;
}

/* A shard that stops early shortens the range, and the others then hash that range again. The first shard gets a share
 * of the limit, so that the others seldom reach theirs. */
static int digest_same_range(struct diff_source *s, struct digest_request r) {
  const size_t n = s->shard_count;
  const uint64_t max_keys = r.max_keys;
  s->end.len = 0;
  r.max_keys = greatest(max_keys / greatest(n, 1), 1);
  for (size_t i = 0, agreeing = 0; agreeing < n; i = (i + 1) % n, agreeing++) {
    struct diff_source *shard = &s->shards[i];
    int rc = digest_shard(shard, s->owners->shards[i].map, &r);
    if (rc) return rc;
    r.max_keys = max_keys;
    if (!shard->next.n) continue;
    if ((rc = buf_splice(&s->end, 0, s->end.len, &shard->next, 1))) return rc;
    r.to = buf_slice(&s->end);
    agreeing = 0;
  }
  return DW_OK;
}

static int compare_listed(const void *left, const void *right) {
  const struct listed_key *x = left, *y = right;
  const struct slice a = diff_source_field(x->shard, x->index, DIGEST_KEY);
  const struct slice b = diff_source_field(y->shard, y->index, DIGEST_KEY);
  return key_cmp(a.data, a.n, b.data, b.n);
}

static int combine_digests(struct diff_source *s, bool list) {
  int rc = DW_OK;
  s->next = buf_slice(&s->end);
  s->keys = s->listed.len = 0;
  s->hash = (struct hash128){{0}};
  for (const struct diff_source *shard = s->shards; shard < s->shards + s->shard_count; shard++) {
    s->keys += shard->keys;
    s->now_ms = greatest(s->now_ms, shard->now_ms);
    s->changed |= shard->changed;
    for (size_t i = 0; i < sizeof s->hash.b; i++) s->hash.b[i] ^= shard->hash.b[i];
    for (uint64_t i = 0; rc == DW_OK && list && i < shard->keys; i++)
      rc = buf_append(&s->listed, &(struct listed_key){shard, i}, sizeof(struct listed_key));
  }
  if (rc == DW_OK && s->listed.len) qsort(s->listed.data, s->keys, sizeof(struct listed_key), compare_listed);
  return rc;
}

int diff_source_digest(struct diff_source *s, const struct digest_request *r) {
  if (!s->owners) return digest_one(s, r);
  for (unsigned attempt = 0; attempt < OWNERS_ATTEMPTS; attempt++) {
    bool moved;
    int rc = digest_same_range(s, *r);
    if (rc == DW_OK) rc = combine_digests(s, r->list);
    if (rc == DW_OK && !s->keys && s->next.n)
      continue; /* its keys were deleted meanwhile; callers expect at least one */
    if (rc != DW_WRONG_SHARD) return rc;
    if ((rc = owners_refresh(s->address, s->options.timeout_ms, &s->owners, &moved)) || (rc = open_shards(s)))
      return rc;
  }
  return owners_fail_moving();
}
