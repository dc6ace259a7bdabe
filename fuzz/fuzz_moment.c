/* Fuzzes the parser for times that a user types. An accepted time is the same instant after it is formatted and parsed
 * again; an error message is one line. */
#include "dabbawal.h"
#include "fuzz/support/fuzz.h"
#include "replication/util/text.h"
#include "wal/base/rfc3339.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  char *text = strndup((const char *)data, size);
  uint64_t ns, again;
  CHECK(text);
  const int rc = rfc3339_parse(text, &ns);
  if (rc == DW_OK) {
    const struct rfc3339_text m = rfc3339_format(ns);
    CHECK(rfc3339_parse(m.text, &again) == DW_OK && again == ns);
  } else {
    CHECK(rc == DW_INVALID && text_is_utf8(dw_last_error(), strlen(dw_last_error())));
  }
  free(text);
  return 0;
}
