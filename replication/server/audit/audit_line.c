/* See audit_line.h. */
#include "replication/server/audit/audit_line.h"

#include <openssl/evp.h>
#include <stdio.h>
#include <time.h>

#include "replication/util/json.h"
#include "replication/util/text.h"
#include "wal/base/status.h"

typedef unsigned long long ull;

#define SHA_KEY ",\"sha256\":\""
#define HASH_KEY ",\"hash\":\""
#define SHA_TAIL (sizeof SHA_KEY - 1 + 64 + 1)   /* ...hex" */
#define HASH_TAIL (sizeof HASH_KEY - 1 + 32 + 2) /* ...hex"} */

void audit_hex(const uint8_t *bytes, size_t n, char *out) {
  for (size_t i = 0; i < 2 * n; i++) out[i] = "0123456789abcdef"[i % 2 ? bytes[i / 2] & 15 : bytes[i / 2] >> 4];
  out[2 * n] = 0;
}

bool audit_unhex(const char *text, size_t have, uint8_t *out, size_t n) {
  if (have != 2 * n) return false;
  for (size_t i = 0; i < have; i++) {
    const char c = text[i];
    const int digit = c >= '0' && c <= '9' ? c - '0' : c >= 'a' && c <= 'f' ? c - 'a' + 10 : -1;
    if (digit < 0) return false;
    out[i / 2] = (uint8_t)(i % 2 ? out[i / 2] | digit : digit << 4);
  }
  return true;
}

/* Hashes the previous hash in hexadecimal and the line's text, so that sha256sum can reproduce the result. */
static int next_sha(const uint8_t before[AUDIT_SHA_BYTES], const char *body, size_t n, uint8_t out[AUDIT_SHA_BYTES]) {
  char both[AUDIT_SHA_HEX + AUDIT_LINE_BYTES];
  audit_hex(before, AUDIT_SHA_BYTES, both);
  memcpy(both + AUDIT_SHA_HEX - 1, body, n);
  if (EVP_Digest(both, AUDIT_SHA_HEX - 1 + n, out, NULL, EVP_sha256(), NULL)) return DW_OK;
  return dw_fail(DW_NO_MEMORY, "OpenSSL failed to compute a SHA-256 hash");
}

/* ---- making --------------------------------------------------------------------------------------------- */

/* Truncated text ends in "...". */
static void keep(char *dst, size_t cap, const char *src) {
  if (!src) return;
  const bool cut = strnlen(src, cap) == cap;
  text_clean(dst, cut ? cap - 3 : cap, src);
  if (cut) memcpy(dst + strlen(dst), "...", 4);
}

void audit_entry_of(struct audit_entry *e, const struct audit_event *v, uint64_t wall_ms) {
  const struct failover_audit *d = v->decision;
  memset(e, 0, sizeof *e);
  e->kind = v->kind;
  e->wall_ms = wall_ms;
  keep(e->event, sizeof e->event, d ? d->event : v->event);
  keep(e->via, sizeof e->via, v->via);
  keep(e->address, sizeof e->address, v->address);
  keep(e->user, sizeof e->user, v->user);
  keep(e->certificate, sizeof e->certificate, v->certificate);
  keep(e->what, sizeof e->what, d ? NULL : v->what);
  keep(e->why, sizeof e->why, d ? d->why : v->why);
  if (!d) return;
  e->decided = true;
  e->decision.from_node = d->from_node, e->decision.to_node = d->to_node;
  e->decision.from_epoch = d->from_epoch, e->decision.to_epoch = d->to_epoch;
  e->decision.from_lsn = d->from_lsn, e->decision.to_lsn = d->to_lsn;
  e->decision.duration_ms = d->duration_ns / 1000000;
}

static bool add_text(cJSON *o, const char *name, const char *text) {
  return !text[0] || cJSON_AddStringToObject(o, name, text);
}

static bool add_time(cJSON *o, const char *name, uint64_t wall_ms) {
  char when[48];
  time_t s = (time_t)(wall_ms / 1000);
  struct tm tm;
  gmtime_r(&s, &tm);
  size_t n = strftime(when, sizeof when, "%Y-%m-%dT%H:%M:%S", &tm);
  snprintf(when + n, sizeof when - n, ".%03uZ", (unsigned)(wall_ms % 1000));
  return add_text(o, name, when);
}

static bool add_decision(cJSON *o, const struct audit_entry *e) {
  return cJSON_AddStringToObject(o, "why", e->why) && json_id_or_null(o, "from", e->decision.from_node) &&
         json_id_or_null(o, "to", e->decision.to_node) && json_id_or_null(o, "from_epoch", e->decision.from_epoch) &&
         json_id_or_null(o, "to_epoch", e->decision.to_epoch) && json_u64(o, "from_lsn", e->decision.from_lsn) &&
         json_u64(o, "to_lsn", e->decision.to_lsn) && json_u64(o, "duration_ms", e->decision.duration_ms);
}

static bool add_who(cJSON *o, const struct audit_entry *e) {
  return add_text(o, "via", e->via) && add_text(o, "address", e->address) && add_text(o, "user", e->user) &&
         add_text(o, "certificate", e->certificate) && add_text(o, "what", e->what) && add_text(o, "why", e->why) &&
         (!e->count || (json_u64(o, "count", e->count) && add_time(o, "since", e->since_ms)));
}

static bool add_head(cJSON *o, const struct audit_head *h) {
  char after[AUDIT_SHA_HEX];
  audit_hex(h->after, AUDIT_SHA_BYTES, after);
  return json_u64(o, "file", h->file) && json_u64(o, "kept_from", h->kept_from) && add_text(o, "after", after);
}

int audit_line_make(struct audit_chain *c, uint64_t node_id, const struct audit_entry *e, char line[AUDIT_LINE_BYTES],
                    size_t *length) {
  char hex[AUDIT_SHA_HEX];
  uint8_t sha[AUDIT_SHA_BYTES];
  hash128_hex(&c->hash, hex);
  cJSON *o = cJSON_CreateObject();
  const bool whole = o && json_u64(o, "seq", c->seq + 1) && add_time(o, "time", e->wall_ms) &&
                     json_id_or_null(o, "node", node_id) && cJSON_AddStringToObject(o, "event", e->event) &&
                     (e->decided ? add_decision(o, e) : add_who(o, e)) &&
                     (c->seq || c->head.file == 1 || add_head(o, &c->head)) && add_text(o, "prev", hex) &&
                     cJSON_PrintPreallocated(o, line, (int)(AUDIT_LINE_BYTES - SHA_TAIL - HASH_TAIL - 1), false);
  cJSON_Delete(o);
  if (!whole) return dw_fail_nomem(AUDIT_LINE_BYTES);
  size_t n = strlen(line) - 1; /* without the brace that closes it */
  const int rc = next_sha(c->sha, line, n, sha);
  if (rc) return rc;
  audit_hex(sha, AUDIT_SHA_BYTES, hex);
  n += (size_t)snprintf(line + n, AUDIT_LINE_BYTES - n, SHA_KEY "%s\"", hex);
  c->hash = hash128(line, n);
  hash128_hex(&c->hash, hex);
  *length = n + (size_t)snprintf(line + n, AUDIT_LINE_BYTES - n, HASH_KEY "%s\"}\n", hex);
  memcpy(c->sha, sha, sizeof sha);
  c->seq++;
  c->after_piece = c->open_end = false;
  return DW_OK;
}

/* ---- checking ------------------------------------------------------------------------------------------- */

struct parsed {
  uint64_t seq;
  struct hash128 prev, hash;
  size_t body; /* length of the text that sha256 covers */
  bool has_sha, has_head;
  uint8_t sha[AUDIT_SHA_BYTES];
  struct audit_head head;
};

static bool hex_field(const cJSON *o, const char *name, uint8_t *out, size_t n) {
  const cJSON *v = cJSON_GetObjectItemCaseSensitive(o, name);
  return cJSON_IsString(v) && audit_unhex(v->valuestring, strlen(v->valuestring), out, n);
}

static bool number_field(const cJSON *o, const char *name, uint64_t *out) {
  const cJSON *v = cJSON_GetObjectItemCaseSensitive(o, name);
  if (!cJSON_IsNumber(v) || !(v->valuedouble >= 1 && v->valuedouble < 9e15)) return false;
  *out = (uint64_t)v->valuedouble;
  return true;
}

/* Returns true if the line is complete and matches its own hash. */
static bool parse(const char *line, size_t n, struct parsed *p) {
  if (n <= HASH_TAIL || memcmp(line + n - HASH_TAIL, HASH_KEY, sizeof HASH_KEY - 1) != 0) return false;
  p->body = n - HASH_TAIL;
  p->hash = hash128(line, p->body);
  struct hash128 said;
  if (!audit_unhex(line + n - 34, 32, said.b, 16) || !hash128_eq(&said, &p->hash) ||
      memcmp(line + n - 2, "\"}", 2) != 0)
    return false;
  p->has_sha = p->body > SHA_TAIL && memcmp(line + p->body - SHA_TAIL, SHA_KEY, sizeof SHA_KEY - 1) == 0;
  if (p->has_sha && !audit_unhex(line + p->body - 65, 64, p->sha, sizeof p->sha)) return false;
  if (p->has_sha) p->body -= SHA_TAIL;
  cJSON *o = cJSON_ParseWithLength(line, n);
  const bool good = number_field(o, "seq", &p->seq) && hex_field(o, "prev", p->prev.b, 16);
  p->has_head = good && p->seq == 1 && number_field(o, "file", &p->head.file) &&
                number_field(o, "kept_from", &p->head.kept_from) &&
                hex_field(o, "after", p->head.after, sizeof p->head.after);
  cJSON_Delete(o);
  return good;
}

/* Returns true if a JSON reader would accept the line as an event. A crash leaves only a prefix, or zero bytes. */
static bool looks_whole(const char *line, size_t n) {
  const char *end = NULL;
  cJSON *o = memchr(line, 0, n) ? NULL : cJSON_ParseWithLengthOpts(line, n, &end, false);
  bool whole = end && cJSON_IsObject(o);
  for (; whole && end < line + n; end++) whole = strchr(" \t\r\n", *end);
  cJSON_Delete(o);
  return whole;
}

int audit_line_take(struct audit_chain *c, const char *line, size_t n) {
  const ull number = c->seq + c->torn + 1;
  struct parsed p;
  uint8_t sha[AUDIT_SHA_BYTES];
  if (n > AUDIT_LINE_BYTES) /* too long even for a torn line */
    return dw_fail(DW_CORRUPT, "line %llu is damaged: it is longer than any valid audit log line", number);
  c->open_end = line[n - 1] != '\n';
  if (!parse(line, n - !c->open_end, &p)) {
    if (c->after_piece) return dw_fail(DW_CORRUPT, "lines %llu and %llu are damaged", number - 1, number);
    if (looks_whole(line, n))
      return dw_fail(DW_CORRUPT, "line %llu does not match its hash: it was changed or inserted", number);
    c->after_piece = true; /* a torn line, provided that the next one continues the chain without a gap */
    c->torn++;
    return DW_OK;
  }
  const int rc = next_sha(c->sha, line, p.body, sha);
  if (rc) return rc;
  if (!hash128_eq(&p.prev, &c->hash) || p.seq != c->seq + 1 || (p.has_sha && memcmp(sha, p.sha, sizeof sha) != 0))
    return dw_fail(DW_CORRUPT, "line %llu breaks the hash chain: %s", number,
                   c->after_piece ? "the previous line was changed" : "a line was changed, removed or inserted");
  if (p.has_head) c->head = p.head;
  c->after_piece = false;
  c->hash = p.hash;
  c->seq = p.seq;
  memcpy(c->sha, sha, sizeof sha);
  return DW_OK;
}

int audit_chain_ends(const struct audit_chain *c) {
  /* A damaged last line can result from a crash only if it has no line feed. */
  return c->after_piece && !c->open_end ? dw_fail(DW_CORRUPT, "the last line is damaged") : DW_OK;
}
