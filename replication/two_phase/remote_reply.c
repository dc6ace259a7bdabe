/* See remote_reply.h. */
#include "replication/two_phase/remote_reply.h"

#include <stdio.h>
#include <string.h>

#include "replication/links/link_resp.h"
#include "replication/util/address.h"
#include "replication/util/error_reply.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define LINE_BYTES ((size_t)65536)

static int malformed(void) {
  return dw_fail(DW_CORRUPT,
                 "the reply is malformed or too large; check that the address is the Redis port (--resp) of "
                 "a dabbawal node");
}

static bool parse_length(const uint8_t *digits, size_t n, size_t *length) {
  *length = 0;
  for (size_t i = 0; i < n; i++) {
    if (digits[i] < '0' || digits[i] > '9' || *length > REMOTE_REPLY_MAX_BYTES) return false;
    *length = *length * 10 + (size_t)(digits[i] - '0');
  }
  return n && *length <= REMOTE_REPLY_MAX_BYTES;
}

/* Parses a single value, or the first line of an array. */
static int parse_element(const uint8_t *at, size_t n, struct remote_reply *e) {
  if (!n) return DW_WOULD_BLOCK;
  if (!at[0] || !strchr("+-:$*", at[0])) return malformed();
  const uint8_t *end = memmem(at, least(n, LINE_BYTES), "\r\n", 2);
  if (!end) return n < LINE_BYTES ? DW_WOULD_BLOCK : malformed();
  const size_t line = (size_t)(end - at);
  *e = (struct remote_reply){.kind = (char)at[0], .size = line + 2, .text = 1, .bytes = line - 1};
  if (e->kind != '$' && e->kind != '*') return DW_OK;
  if (line == 3 && memcmp(at + 1, "-1", 2) == 0) {
    e->kind = '_';
    return DW_OK;
  }
  if (!parse_length(at + 1, line - 1, e->kind == '*' ? &e->missing : &e->bytes)) return malformed();
  if (e->kind == '*') return DW_OK;
  e->text = e->size;
  e->size += e->bytes + 2;
  if (n < e->size) return DW_WOULD_BLOCK;
  return memcmp(at + e->size - 2, "\r\n", 2) == 0 ? DW_OK : malformed();
}

int remote_reply_parse(struct remote_reply *r, const uint8_t *bytes, size_t n) {
  if (!n) return DW_WOULD_BLOCK;
  while (!r->kind || r->missing) {
    struct remote_reply e = {0};
    const int rc = parse_element(bytes + r->size, n - r->size, &e);
    if (rc) return rc;
    if (r->kind) {
      r->size += e.size;
      r->missing = r->missing - 1 + e.missing;
    } else {
      *r = e;
    }
    if (r->size + r->missing > REMOTE_REPLY_MAX_BYTES) return malformed();
  }
  if (r->kind == '*') {
    r->text = 0;
    r->bytes = r->size;
  }
  return DW_OK;
}

int remote_reply_error(dw_bytes text) {
  static const struct {
    const char *start;
    int rc;
  } codes[] = {{"CONFLICT", DW_CONFLICT},
               {"STALE", DW_STALE},
               {"NOREPLICAS", DW_NOT_ENOUGH_FOLLOWERS},
               {"OVERLOADED", DW_OVERLOADED},
               {"NOTHOME", DW_NOT_HOME},
               {"NOSPACE", DW_NO_SPACE},
               {"OOM", DW_NO_MEMORY},
               {"WRONGTYPE", DW_WRONG_TYPE},
               {"READONLY", DW_READ_ONLY},
               {"FENCED", DW_FENCED},
               {"TIMEOUT", DW_TIMEOUT},
               {"INDOUBT", DW_TIMEOUT},
               {"IOERR", DW_IO},
               {"LOADING", DW_IO},
               {"TRYAGAIN", DW_IO},
               {"UNAVAILABLE", DW_IO},
               {"ERR DW_NOT_FOUND", DW_NOT_FOUND},
               {"ERR DW_DIVERGED", DW_DIVERGED},
               {"ERR DW_UNSUPPORTED", DW_UNSUPPORTED},
               {"ERR unknown command 'DW.", DW_UNSUPPORTED}};
  char line[400];
  int rc = DW_INVALID;
  link_copy_printable(line, sizeof line, text);
  for (size_t i = 0; i < sizeof codes / sizeof *codes; i++)
    if (strncmp(line, codes[i].start, strlen(codes[i].start)) == 0) rc = codes[i].rc;
  return error_reply_attach(dw_fail(rc, "%s", line), text.data, text.size);
}

/* ---- INFO and addresses ---------------------------------------------------------------------------- */

void remote_reply_field(dw_bytes info, const char *name, char *out, size_t cap) {
  char start[32];
  const size_t n = (size_t)snprintf(start, sizeof start, "\r\n%s:", name);
  const char *at = memmem(info.data, info.size, start, n), *end = (const char *)info.data + info.size;
  const char *value = at ? at + n : end, *line_end = memchr(value, '\r', (size_t)(end - value));
  link_copy_printable(out, cap, (dw_bytes){value, line_end ? (size_t)(line_end - value) : 0});
}

void remote_reply_nodes(dw_bytes info, char list[DW_LINK_REMOTES_BYTES]) {
  char name[24], text[ADDRESS_BYTES];
  list[0] = 0;
  remote_reply_field(info, "dw_primary", text, sizeof text);
  remote_list_add(list, text);
  for (unsigned i = 0; i < PEERS_MAX; i++) {
    struct address a;
    snprintf(name, sizeof name, "slave%u", i);
    remote_reply_field(info, name, text, sizeof text);
    if (!text[0]) return;
    if (sscanf(text, "ip=%255[^,],port=%5[0-9]", a.host, a.port) == 2 && address_join(&a, text, sizeof text))
      remote_list_add(list, text);
  }
}

bool remote_list_has(const char *list, const char *address) {
  char one[ADDRESS_BYTES];
  while (address_next(&list, one))
    if (strcmp(one, address) == 0) return true;
  return false;
}

void remote_list_add(char list[DW_LINK_REMOTES_BYTES], const char *more) {
  for (char one[ADDRESS_BYTES]; address_next(&more, one);) {
    const size_t n = strlen(list);
    if (remote_list_has(list, one)) continue;
    const int added = snprintf(list + n, DW_LINK_REMOTES_BYTES - n, "%s%s", n ? "," : "", one);
    if (n + (size_t)added >= DW_LINK_REMOTES_BYTES || address_check_peers(list)) list[n] = 0;
  }
}
