/* Fuzzes audit log files and the text fields of an event. A file that is read as valid can be appended to and stays
 * valid, and every event produces exactly one line. If the first byte is odd, the target adds the XXH3 to each line, so
 * that the code after that check is reached. */
#include <stdio.h>

#include "dabbawal.h"
#include "fuzz/support/fuzz.h"
#include "replication/server/audit/audit_line.h"
#include "replication/util/text.h"

static int take(struct audit_chain *c, const char *line, size_t n, bool seal) {
  char sealed[AUDIT_LINE_BYTES + 64], hex[33];
  if (!seal || n > AUDIT_LINE_BYTES) return audit_line_take(c, line, n);
  n -= line[n - 1] == '\n';
  const struct hash128 hash = hash128(line, n);
  hash128_hex(&hash, hex);
  memcpy(sealed, line, n);
  return audit_line_take(c, sealed, n + (size_t)snprintf(sealed + n, 64, ",\"hash\":\"%s\"}\n", hex));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  struct audit_chain read = AUDIT_CHAIN_INIT;
  int rc = DW_OK;
  for (size_t at = 1, n; rc == DW_OK && at < size; at += n) {
    const uint8_t *feed = memchr(data + at, '\n', size - at);
    n = feed ? (size_t)(feed - data) + 1 - at : size - at;
    rc = take(&read, (const char *)data + at, n, data[0] & 1);
  }
  CHECK(rc == DW_OK || rc == DW_CORRUPT);
  if (rc) read = AUDIT_CHAIN_INIT;

  char *text = strndup((const char *)data, size), line[AUDIT_LINE_BYTES];
  struct audit_chain written = read;
  struct audit_entry e;
  size_t n;
  CHECK(text);
  audit_entry_of(&e, &(struct audit_event){AUDIT_REFUSAL, text, text, text, text, text, text, text, NULL}, size);
  CHECK(audit_line_make(&written, UINT64_MAX, &e, line, &n) == DW_OK && text_is_utf8(line, n - 1));
  CHECK(audit_line_take(&read, line, n) == DW_OK && audit_chain_ends(&read) == DW_OK);
  CHECK(read.seq == written.seq && memcmp(read.sha, written.sha, sizeof read.sha) == 0);
  free(text);
  return 0;
}
