/* Fuzzes the stored record of the policies, and the parser for their settings. An accepted record is the one that
 * encoding gives, and every valid policy can be stored. */
#include <stdlib.h>

#include "engine/policy/policy_record.h"
#include "fuzz/support/fuzz.h"
#include "replication/server/status/policy_status.h"

static void parse_settings(const uint8_t *data, size_t size, dw_policy *p) {
  char text[256] = "", *rest = NULL;
  if (size) memcpy(text, data, size < sizeof text ? size : sizeof text - 1);
  for (const char *word = strtok_r(text, " ", &rest); word; word = strtok_r(NULL, " ", &rest))
    if (policy_parse_setting(p, word)) return;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  struct policy_record record, again = {0};
  struct buf out = {0};
  dw_policy p = {0};
  if (policy_record_decode(data, size, &record) == DW_OK && size) {
    CHECK(policy_record_encode(&record, &out) == DW_OK && out.len == size && memcmp(out.data, data, size) == 0);
    for (size_t i = 0; i < record.count; i++) CHECK(strlen(policy_title(&record.at[i]).name) >= record.at[i].name_len);
  }
  free(record.at);
  out.len = 0;
  parse_settings(data, size, &p);
  if (policy_validate(&p) == DW_OK) {
    CHECK(policy_record_encode(&(struct policy_record){1, 1, &p}, &out) == DW_OK);
    CHECK(policy_record_decode(out.data, out.len, &again) == DW_OK && again.count == 1);
    CHECK(again.at->acks == p.acks && again.at->ack_regions == p.ack_regions);
  }
  free(again.at);
  buf_free(&out);
  return 0;
}
