/* etcd's JSON gateway writes keys and values in base64 and 64-bit numbers as strings, and leaves out whatever is zero,
 * false or empty: a missing field is a zero, a field of another type is no answer of etcd. */
#include "replication/failover/etcd_json.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/failover/json_library.h"
#include "replication/util/text.h"
#include "replication/util/values.h"
#include "wal/base/status.h"

#define TTL_MAX_S 86400u

/* ---- base64 -------------------------------------------------------------------------------------------- */

static const char letters[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

int base64_encode(struct buf *out, const void *bytes, size_t n) {
  const uint8_t *p = bytes;
  int rc = buf_reserve(out, (n + 2) / 3 * 4);
  for (size_t i = 0; rc == DW_OK && i < n; i += 3) {
    uint32_t v = (uint32_t)p[i] << 16;
    if (i + 1 < n) v |= (uint32_t)p[i + 1] << 8;
    if (i + 2 < n) v |= p[i + 2];
    char four[4] = {letters[v >> 18], letters[v >> 12 & 63], i + 1 < n ? letters[v >> 6 & 63] : '=',
                    i + 2 < n ? letters[v & 63] : '='};
    rc = buf_append(out, four, 4);
  }
  return rc;
}

int base64_decode(const char *text, size_t max, uint8_t *out, size_t *n) {
  size_t len = strlen(text), pad = 0, got = 0;
  while (pad < len && pad < 2 && text[len - 1 - pad] == '=') pad++;
  if (len % 4 || len / 4 * 3 - pad > max)
    return dw_fail(DW_CORRUPT, "etcd's response contains invalid base64, or a key or value that is too long");
  uint32_t v = 0;
  for (size_t i = 0; i < len - pad; i++) {
    const char *at = strchr(letters, text[i]);
    if (!at) return dw_fail(DW_CORRUPT, "etcd's response contains invalid base64");
    v = v << 6 | (uint32_t)(at - letters);
    if (i % 4 == 3) {
      out[got++] = (uint8_t)(v >> 16), out[got++] = (uint8_t)(v >> 8), out[got++] = (uint8_t)v;
      v = 0;
    }
  }
  if (pad == 1) out[got++] = (uint8_t)(v >> 10), out[got++] = (uint8_t)(v >> 2);
  if (pad == 2) out[got++] = (uint8_t)(v >> 4);
  if ((pad == 1 && (v & 3)) || (pad == 2 && (v & 15)))
    return dw_fail(DW_CORRUPT, "etcd's response contains invalid base64");
  *n = got;
  return DW_OK;
}

/* ---- requests ------------------------------------------------------------------------------------------- */

static bool add_bytes(cJSON *o, const char *name, const char *text) {
  struct buf b = {0};
  bool done = base64_encode(&b, text, strlen(text)) == DW_OK && buf_append(&b, "", 1) == DW_OK &&
              cJSON_AddStringToObject(o, name, (const char *)b.data);
  buf_free(&b);
  return done;
}

static bool add_number(cJSON *o, const char *name, uint64_t v) {
  char text[24];
  snprintf(text, sizeof text, "%llu", (unsigned long long)v);
  return cJSON_AddStringToObject(o, name, text) != NULL;
}

/* Frees `o`. */
static int print(struct buf *out, cJSON *o, bool whole) {
  char *text = whole ? cJSON_PrintUnformatted(o) : NULL;
  int rc = text ? buf_append(out, text, strlen(text)) : dw_fail_nomem(0);
  cJSON_free(text);
  cJSON_Delete(o);
  return rc;
}

int etcd_put_lease(struct buf *out, bool grant, uint64_t id, uint64_t ttl_s) {
  cJSON *o = cJSON_CreateObject();
  return print(out, o, o && (!grant || add_number(o, "TTL", ttl_s)) && (grant || add_number(o, "ID", id)));
}

int etcd_put_range(struct buf *out, const char *prefix) {
  char end[COORD_KEY_BYTES];
  snprintf(end, sizeof end, "%s", prefix);
  end[strlen(end) - 1]++; /* prefixes end in '/' */
  cJSON *o = cJSON_CreateObject();
  return print(out, o,
               o && add_bytes(o, "key", prefix) && add_bytes(o, "range_end", end) &&
                   add_number(o, "limit", COORD_ENTRIES));
}

int etcd_put_first(struct buf *out) {
  cJSON *o = cJSON_CreateObject();
  return print(out, o, o && add_bytes(o, "key", "/") && add_number(o, "revision", 1) && add_number(o, "limit", 1));
}

int etcd_put_login(struct buf *out, const char *user, const char *password) {
  cJSON *o = cJSON_CreateObject();
  return print(out, o,
               o && cJSON_AddStringToObject(o, "name", user) && cJSON_AddStringToObject(o, "password", password));
}

static bool add_compare(cJSON *list, const struct coord_compare *c) {
  cJSON *o = cJSON_CreateObject();
  if (!o || !cJSON_AddItemToArray(list, o)) {
    cJSON_Delete(o);
    return false;
  }
  return add_bytes(o, "key", c->key) && cJSON_AddStringToObject(o, "result", "EQUAL") &&
         cJSON_AddStringToObject(o, "target", c->by_lease ? "LEASE" : "MOD") &&
         (c->by_lease ? add_number(o, "lease", c->lease) : add_number(o, "mod_revision", (uint64_t)c->revision));
}

static bool add_change(cJSON *list, const struct coord_change *c) {
  cJSON *o = cJSON_CreateObject();
  if (!o || !cJSON_AddItemToArray(list, o)) {
    cJSON_Delete(o);
    return false;
  }
  cJSON *op = cJSON_AddObjectToObject(o, c->value ? "request_put" : "request_delete_range");
  return op && add_bytes(op, "key", c->key) && (!c->value || add_bytes(op, "value", c->value)) &&
         (!c->value || !c->lease || add_number(op, "lease", c->lease));
}

int etcd_put_txn(struct buf *out, const struct coord_compare *c, size_t compares, const struct coord_change *d,
                 size_t changes) {
  cJSON *o = cJSON_CreateObject(), *list = o ? cJSON_AddArrayToObject(o, "compare") : NULL;
  bool whole = list != NULL;
  for (size_t i = 0; whole && i < compares; i++) whole = add_compare(list, &c[i]);
  if (whole) whole = (list = cJSON_AddArrayToObject(o, "success")) != NULL;
  for (size_t i = 0; whole && i < changes; i++) whole = add_change(list, &d[i]);
  return print(out, o, whole);
}

/* ---- answers -------------------------------------------------------------------------------------------- */

static int no_answer(void) {
  return dw_fail(DW_CORRUPT, "the response is not valid for etcd's v3 JSON gateway");
}

static int parse(const uint8_t *p, size_t n, cJSON **out) {
  *out = cJSON_ParseWithLength((const char *)p, n);
  if (*out && cJSON_IsObject(*out)) return DW_OK;
  cJSON_Delete(*out);
  *out = NULL;
  return no_answer();
}

static bool number(const cJSON *o, const char *name, uint64_t max, uint64_t *out) {
  const cJSON *v = cJSON_GetObjectItemCaseSensitive(o, name);
  *out = 0;
  if (!v) return true;
  return cJSON_IsString(v) && parse_number(v->valuestring, 0, max, out);
}

int etcd_get_grant(const uint8_t *p, size_t n, uint64_t *lease, uint64_t *ttl_ms) {
  cJSON *o;
  uint64_t ttl = 0;
  int rc = parse(p, n, &o);
  if (rc == DW_OK && (!number(o, "ID", INT64_MAX, lease) || !number(o, "TTL", TTL_MAX_S, &ttl) || !*lease || !ttl))
    rc = no_answer();
  if (rc == DW_OK) *ttl_ms = ttl * 1000;
  cJSON_Delete(o);
  return rc;
}

int etcd_get_keepalive(const uint8_t *p, size_t n, uint64_t *ttl_ms) {
  cJSON *o;
  uint64_t ttl = 0;
  int rc = parse(p, n, &o);
  const cJSON *result = rc == DW_OK ? cJSON_GetObjectItemCaseSensitive(o, "result") : NULL;
  if (rc == DW_OK && cJSON_HasObjectItem(o, "error")) /* of a stream, which began with status 200 */
    rc = etcd_get_error(p, n, 200);
  else if (rc == DW_OK && (!cJSON_IsObject(result) || !number(result, "TTL", TTL_MAX_S, &ttl)))
    rc = no_answer();
  if (rc == DW_OK && ttl == 0) rc = dw_fail(DW_NOT_FOUND, "the lease has expired");
  if (rc == DW_OK) *ttl_ms = ttl * 1000;
  cJSON_Delete(o);
  return rc;
}

/* What is left is told in whole seconds, rounded down, and may be more than was granted after an election. */
int etcd_get_age(const uint8_t *p, size_t n, uint64_t *idle_ms) {
  cJSON *o;
  uint64_t left = 0, granted = 0;
  int rc = parse(p, n, &o);
  const cJSON *ttl = cJSON_GetObjectItemCaseSensitive(o, "TTL");
  if (rc == DW_OK && cJSON_IsString(ttl) && strcmp(ttl->valuestring, "-1") == 0)
    rc = dw_fail(DW_NOT_FOUND, "the lease has expired");
  else if (rc == DW_OK &&
           (!number(o, "TTL", TTL_MAX_S, &left) || !number(o, "grantedTTL", TTL_MAX_S, &granted) || !granted))
    rc = no_answer();
  if (rc == DW_OK) *idle_ms = granted > left + 1 ? (granted - left - 1) * 1000 : 0;
  cJSON_Delete(o);
  return rc;
}

/* Below 3.4.38, 3.5.23 and 3.6.5 a member that has lost its leadership, and not noticed, may still revoke leases. */
static bool drops_leases(const char *version) {
  static const unsigned mended[] = {[4] = 38, [5] = 23, [6] = 5};
  unsigned major, minor, patch;
  if (sscanf(version, "%4u.%4u.%4u", &major, &minor, &patch) != 3) return false;
  return major < 3 || (major == 3 && (minor < 4 || (minor <= 6 && patch < mended[minor])));
}

int etcd_get_status(const uint8_t *p, size_t n, struct coord_survey *s) {
  cJSON *o;
  int rc = parse(p, n, &o);
  const cJSON *errors = cJSON_GetObjectItemCaseSensitive(o, "errors"), *e;
  *s = (struct coord_survey){0};
  if (rc == DW_OK &&
      (!cJSON_IsObject(cJSON_GetObjectItemCaseSensitive(o, "header")) ||
       !number(o, "dbSize", INT64_MAX, &s->used_bytes) || !number(o, "dbSizeQuota", INT64_MAX, &s->quota_bytes)))
    rc = no_answer();
  const cJSON *version = cJSON_GetObjectItemCaseSensitive(o, "version");
  if (rc == DW_OK && cJSON_IsString(version)) {
    text_clean(s->version, sizeof s->version, version->valuestring);
    s->drops_leases = drops_leases(s->version);
  }
  cJSON_ArrayForEach(e, errors) s->full |= cJSON_IsString(e) && strstr(e->valuestring, "NOSPACE");
  cJSON_Delete(o);
  return rc;
}

/* malloc'd, terminated. */
static int bytes(const cJSON *o, const char *name, size_t max, char **out) {
  const cJSON *v = cJSON_GetObjectItemCaseSensitive(o, name);
  size_t n = 0;
  if (v && !cJSON_IsString(v)) return no_answer();
  char *text = malloc(max + 4);
  if (!text) return dw_fail_nomem(max);
  int rc = v ? base64_decode(v->valuestring, max, (uint8_t *)text, &n) : DW_OK;
  if (rc == DW_OK && memchr(text, 0, n)) rc = dw_fail(DW_CORRUPT, "a %s in etcd's response contains a zero byte", name);
  if (rc) {
    free(text);
    return rc;
  }
  text[n] = 0;
  *out = text;
  return DW_OK;
}

static int entry(const cJSON *kv, size_t prefix_len, struct coord_entry *e) {
  uint64_t revision = 0;
  *e = (struct coord_entry){0};
  if (!cJSON_IsObject(kv) || !number(kv, "mod_revision", INT64_MAX, &revision) || !revision ||
      !number(kv, "lease", INT64_MAX, &e->lease))
    return no_answer();
  e->revision = (int64_t)revision;
  int rc = bytes(kv, "key", COORD_KEY_BYTES, &e->key);
  if (rc == DW_OK) rc = bytes(kv, "value", COORD_VALUE_BYTES, &e->value);
  size_t n = e->key ? strlen(e->key) : 0;
  if (rc == DW_OK && n < prefix_len) rc = no_answer();
  if (rc == DW_OK) memmove(e->key, e->key + prefix_len, n - prefix_len + 1);
  return rc;
}

int etcd_get_range(const uint8_t *p, size_t n, size_t prefix_len, struct coord_entries *out) {
  cJSON *o;
  int rc = parse(p, n, &o);
  if (rc) return rc;
  const cJSON *kvs = cJSON_GetObjectItemCaseSensitive(o, "kvs"), *kv;
  if (cJSON_IsTrue(cJSON_GetObjectItemCaseSensitive(o, "more")) || (kvs && !cJSON_IsArray(kvs)) ||
      cJSON_GetArraySize(kvs) > (int)COORD_ENTRIES)
    rc = dw_fail(DW_CORRUPT, "etcd holds too many keys for this cluster: the limit is %u", COORD_ENTRIES);
  if (rc == DW_OK && !cJSON_IsObject(cJSON_GetObjectItemCaseSensitive(o, "header"))) rc = no_answer();
  if (rc == DW_OK && kvs && cJSON_GetArraySize(kvs)) {
    out->e = calloc((size_t)cJSON_GetArraySize(kvs), sizeof *out->e);
    if (!out->e) rc = dw_fail_nomem(sizeof *out->e);
  }
  cJSON_ArrayForEach(kv, kvs) {
    if (rc) break;
    rc = entry(kv, prefix_len, &out->e[out->count++]);
  }
  cJSON_Delete(o);
  return rc;
}

int etcd_get_txn(const uint8_t *p, size_t n, bool *done) {
  cJSON *o;
  int rc = parse(p, n, &o);
  if (rc) return rc;
  const cJSON *s = cJSON_GetObjectItemCaseSensitive(o, "succeeded");
  if ((s && !cJSON_IsBool(s)) || !cJSON_IsObject(cJSON_GetObjectItemCaseSensitive(o, "header"))) rc = no_answer();
  *done = rc == DW_OK && cJSON_IsTrue(s);
  cJSON_Delete(o);
  return rc;
}

/* The text is in "error" up to etcd 3.5, in "message" from 3.6 on; a stream's answer has an object around both. */
int etcd_get_token(const uint8_t *p, size_t n, char token[ETCD_TOKEN_BYTES]) {
  cJSON *o;
  int rc = parse(p, n, &o);
  const char *text = cJSON_GetStringValue(cJSON_GetObjectItemCaseSensitive(o, "token"));
  size_t len = 0;
  while (text && text[len] > ' ' && text[len] <= '~') len++;
  if (len && !text[len] && len < ETCD_TOKEN_BYTES)
    memcpy(token, text, len + 1);
  else if (rc == DW_OK)
    rc = no_answer();
  cJSON_Delete(o);
  return rc;
}

#define REASON_BYTES 200u

/* Returns gRPC's code. What turns a request away before etcd has it says so in plain text. */
static int error_of(const uint8_t *p, size_t n, char reason[REASON_BYTES]) {
  cJSON *o = cJSON_ParseWithLength((const char *)p, n);
  const cJSON *at = o, *inner = cJSON_GetObjectItemCaseSensitive(o, "error");
  if (cJSON_IsObject(inner)) at = inner;
  const cJSON *text = cJSON_GetObjectItemCaseSensitive(at, "message"),
              *code = cJSON_GetObjectItemCaseSensitive(at, "code");
  if (!cJSON_IsString(text)) text = inner;
  if (!code) code = cJSON_GetObjectItemCaseSensitive(at, "grpc_code");
  snprintf(reason, REASON_BYTES, "no reason given");
  if (cJSON_IsString(text)) text_clean(reason, REASON_BYTES, text->valuestring);
  if (!o && n && memmem(p, n, "CommonName", 10))
    snprintf(reason, REASON_BYTES,
             "with authentication on, etcd's gateway rejects client certificates that have a common name (CN)");
  const int grpc = cJSON_IsNumber(code) ? code->valueint : 0;
  cJSON_Delete(o);
  return grpc;
}

/* By its words: the codes differ between releases. */
enum etcd_login etcd_get_login(const uint8_t *p, size_t n) {
  char reason[REASON_BYTES];
  error_of(p, n, reason);
  if (strstr(reason, "authentication is not enabled")) return ETCD_LOGIN_OFF;
  return strstr(reason, "invalid auth token") || strstr(reason, "user name is empty") ||
                 strstr(reason, "revision of auth store is old") || strstr(reason, "revision in header is old")
             ? ETCD_LOGIN_NEEDED
             : ETCD_LOGIN_FINE;
}

int etcd_get_error(const uint8_t *p, size_t n, long status) {
  char reason[REASON_BYTES];
  int grpc = error_of(p, n, reason), rc = DW_IO;
  if (grpc == 5) rc = DW_NOT_FOUND;                                    /* of all we ask for only leases */
  if (grpc == 8 && strstr(reason, "space exceeded")) rc = DW_NO_SPACE; /* else: too many requests */
  if (grpc == 11) rc = DW_STALE;
  if (status == 404 && !grpc)
    return dw_fail(rc, "HTTP status 404: the JSON gateway is off, or this is not etcd's client port. Set "
                       "'enable-grpc-gateway: true' in etcd's configuration file");
  dw_fail(rc, "HTTP status %ld: %s", status, reason);
  return strstr(reason, "permission denied") ? dw_fail_reason(rc, REASON_PERMISSION_DENIED) : rc; /* etcd's words */
}
