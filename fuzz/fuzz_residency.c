/* Fuzzes the record of the residency rules, which links and the targets of moves also send, and the region URI of a
 * certificate. */
#include <stdlib.h>

#include "engine/residency/residency_rules.h"
#include "engine/shard/move/move_terms.h"
#include "fuzz/support/fuzz.h"
#include "replication/tls/cert_name.h"

static void check_record(dw_bytes record) {
  struct residency_entry entry;
  struct buf out = {0};
  CHECK(residency_decide_forwarding(record, record, "it", residency_text("")) == DW_OK);
  for (dw_bytes rest = record; residency_next(&rest, &entry);) {
    out.len = 0;
    CHECK(residency_record_change(record, &entry, false, &out) == DW_OK);
    CHECK(out.len == record.size && memcmp(out.data, record.data, out.len) == 0);
    if (entry.kind == DW_RESIDENCY_RULE)
      CHECK(residency_decide(record, &(struct recipient){.who = "it", .keys = entry.name}) == DW_RESIDENCY);
  }
  buf_free(&out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  char region[CERT_REGION_BYTES], again[CERT_REGION_BYTES], uri[CERT_URI_BYTES];
  struct move_terms terms;
  if (residency_record_check((dw_bytes){data, size}) == DW_OK) check_record((dw_bytes){data, size});
  if (move_terms_decode((struct slice){data, size}, &terms) == DW_OK) {
    check_record((dw_bytes){terms.rules.data, terms.rules.n});
    CHECK(policy_record_check_other(&terms.policies, &terms.policies, "it") == DW_OK);
  }
  free(terms.policies.at);
  if (size && cert_region_parse((const char *)data, size, region) && region[0]) {
    CHECK(residency_regions_check(residency_text(region)) == DW_OK && !strchr(region, ','));
    CHECK(cert_region_format(region, uri) == DW_OK && cert_region_parse(uri, strlen(uri), again));
    CHECK(strcmp(region, again) == 0);
  }
  return 0;
}
