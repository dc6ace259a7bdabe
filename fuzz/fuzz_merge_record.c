/* Fuzzes merge records, which arrive from other clusters. The first byte is the length of one record, and the rest
 * after that record is a second one. Whatever is accepted can be joined, shown, updated and encoded again. */
#include "engine/merge/rules/stock.h"
#include "fuzz/support/fuzz.h"

static void check_round_trip(const struct merge_record *r) {
  struct buf first = {0}, second = {0};
  struct merge_record copy = {0};
  CHECK(merge_record_encode(r, NULL, &first) == DW_OK);
  CHECK(merge_record_decode(&copy, first.data, first.len) == DW_OK);
  CHECK(merge_record_encode(&copy, NULL, &second) == DW_OK);
  CHECK(first.len == second.len && memcmp(first.data, second.data, first.len) == 0);
  buf_free(&first);
  buf_free(&second);
  merge_record_free(&copy);
}

static bool retired(void *arg, struct merge_origin origin) {
  (void)arg;
  return origin.id == 2;
}

static void use(const struct merge_record *before, const struct merge_record *incoming, struct merge_record *r,
                const struct merge_rule *rule) {
  const struct merge_writer writer = {.origin = {10, 1}, .lsn = UINT64_MAX, .time = 1, .now_ms = 1};
  const uint64_t clusters[] = {10, 11, 12};
  struct merge_visible visible;
  char text[MERGE_NUMBER_BYTES];
  merge_visible(r, rule, &visible);
  for (uint32_t at = 0; merge_next_new_loser(before, r, rule, &at);) CHECK(merge_has_conflict(r, rule));
  merge_new_lost_steps(before, incoming, r, rule);
  merge_lost_to_new_start(before, incoming, r, rule);
  merge_revive(r, before);
  merge_update(r, rule, &writer, &(struct merge_update){.kind = MERGE_ADD, .delta = -1});
  if (rule->kind == MERGE_BOUNDED) {
    const int64_t total = stock_total(r);
    stock_request(r, &writer, 5);
    stock_rebalance(r, &writer, clusters, 3, (struct stock_exclusions){0});
    CHECK(stock_total(r) == total);
  }
  merge_fold(r, rule, &writer, retired, NULL, text);
  merge_prune(r, rule, retired, NULL);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  struct merge_record a = {0}, b = {0}, joined = {0}, again = {0};
  if (!size || data[0] >= size) return 0;
  const size_t n = data[0];
  if (merge_record_decode(&a, data + 1, n) == DW_OK && merge_record_decode(&b, data + 1 + n, size - 1 - n) == DW_OK) {
    merge_record_attach(&a, "1", 1);
    merge_record_attach(&b, "2", 1);
    for (unsigned kind = MERGE_LWW; kind <= MERGE_ZSET; kind++) {
      bool changed;
      CHECK(merge_join(&joined, &a, &b, NULL) == DW_OK);
      CHECK(merge_join(&again, &joined, &b, &changed) == DW_OK && !changed);
      if (kind == MERGE_LWW) check_round_trip(&joined);
      use(&a, &b, &joined, &(struct merge_rule){(enum merge_rule_kind)kind, 11});
    }
  }
  merge_record_free(&a);
  merge_record_free(&b);
  merge_record_free(&joined);
  merge_record_free(&again);
  return 0;
}
