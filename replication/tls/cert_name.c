/* See cert_name.h. */
#include "replication/tls/cert_name.h"

#include <stdio.h>
#include <string.h>

#include "replication/util/text.h"
#include "wal/base/status.h"

static bool stands_for_itself(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || (c && strchr("-._~@", c));
}

static bool is_name(const char *text, size_t n, size_t cap) {
  return n > 0 && n < cap && text_is_utf8(text, n);
}

static char *encode(char *to, const char *text) {
  for (; *text; text++)
    if (stands_for_itself(*text))
      *to++ = *text;
    else
      to += snprintf(to, 4, "%%%02X", (unsigned char)*text);
  *to = 0;
  return to;
}

int cert_uri_format(const char *cluster, enum cert_kind kind, const char *name, char mark[CERT_URI_BYTES]) {
  if (!is_name(cluster, strlen(cluster), CERT_CLUSTER_BYTES))
    return dw_fail(DW_INVALID, "a cluster name must be 1 to %d bytes of UTF-8 text", CERT_CLUSTER_BYTES - 1);
  if (!is_name(name, strlen(name), CERT_NAME_BYTES))
    return dw_fail(DW_INVALID, "a name in a certificate must be 1 to %d bytes of UTF-8 text", CERT_NAME_BYTES - 1);
  char *at = encode(stpcpy(mark, CERT_URI_SCHEME), cluster);
  encode(stpcpy(at, kind == CERT_NODE ? "/node/" : "/client/"), name);
  return DW_OK;
}

static int hex_digit(char c) {
  if (c >= '0' && c <= '9') return c - '0';
  if (c >= 'A' && c <= 'F') return c - 'A' + 10;
  return c >= 'a' && c <= 'f' ? c - 'a' + 10 : -1;
}

static bool decode(const char *p, const char *end, char *to, size_t cap) {
  size_t n = 0;
  for (; p < end && n < cap; p++)
    if (stands_for_itself(*p)) {
      to[n++] = *p;
    } else {
      if (*p != '%' || end - p < 3 || hex_digit(p[1]) < 0 || hex_digit(p[2]) < 0) return false;
      to[n++] = (char)(hex_digit(p[1]) * 16 + hex_digit(p[2]));
      p += 2;
    }
  if (!is_name(to, n, cap)) return false;
  to[n] = 0;
  return true;
}

static bool skip(const char **p, const char *end, const char *word) {
  const size_t n = strlen(word);
  if ((size_t)(end - *p) < n || memcmp(*p, word, n) != 0) return false;
  *p += n;
  return true;
}

bool cert_uri_parse(const char *mark, size_t n, struct cert_name *out) {
  const char *const end = mark + n;
  struct cert_name who = {0};
  if (!skip(&mark, end, CERT_URI_SCHEME)) return false;
  const char *at = memchr(mark, '/', (size_t)(end - mark));
  if (!at || !decode(mark, at, who.cluster, sizeof who.cluster)) return false;
  who.kind = skip(&at, end, "/node/") ? CERT_NODE : skip(&at, end, "/client/") ? CERT_CLIENT : CERT_NONE;
  if (who.kind == CERT_NONE || !decode(at, end, who.name, sizeof who.name)) return false;
  *out = who;
  return true;
}

static bool is_region(const char *text) {
  const size_t n = strlen(text);
  for (size_t i = 0; i < n; i++)
    if (text[i] <= ' ' || text[i] > '~' || strchr(",\"\\", text[i])) return false;
  return n && n < CERT_REGION_BYTES;
}

int cert_region_format(const char *region, char uri[CERT_URI_BYTES]) {
  if (!is_region(region))
    return dw_fail(DW_INVALID,
                   "a region must have 1 to %d ASCII characters, without spaces, commas, quotes or backslashes",
                   CERT_REGION_BYTES - 1);
  encode(stpcpy(uri, CERT_REGION_SCHEME), region);
  return DW_OK;
}

bool cert_region_parse(const char *uri, size_t n, char region[CERT_REGION_BYTES]) {
  const char *const end = uri + n;
  if (!skip(&uri, end, CERT_REGION_SCHEME)) return false;
  if (!decode(uri, end, region, CERT_REGION_BYTES) || !is_region(region)) region[0] = 0;
  return true;
}

bool cert_name_listed(const char *list, const char *name) {
  const size_t n = strlen(name);
  while (n && list && *list) {
    const size_t len = strcspn(list, ",");
    if (len == n && memcmp(list, name, n) == 0) return true;
    list += len + (list[len] == ',');
  }
  return false;
}
