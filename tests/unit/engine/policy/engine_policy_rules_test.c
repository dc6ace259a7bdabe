/* Tests the pure parts of policies: the prefix table and the rules for writes. */
#include <string.h>

#include "engine/policy/policy_record.h"
#include "engine/settings/prefix_table.h"
#include "tests/support/check_main.h"

/* In ascending order. */
static const char *const words[] = {"", "a", "aa", "aab", "ab", "aba", "abb", "b", "ba", "bab", "bb"};
#define WORDS (sizeof words / sizeof *words)

static unsigned word_bit(const struct prefix_entry *e) {
  return e ? *(const unsigned *)e->value : 0;
}

static void note_visit(void *visited, const struct prefix_entry *e) {
  *(unsigned *)visited |= word_bit(e);
}

static unsigned longest_by_search(unsigned subset, const char *key) {
  unsigned best = 0;
  for (size_t i = 0; i < WORDS; i++)
    if (subset >> i & 1 && strncmp(key, words[i], strlen(words[i])) == 0) best = 1u << i;
  return best;
}

static bool ranges_are_covered(const struct prefix_table *t, unsigned subset, size_t from) {
  unsigned needed = 0;
  for (size_t to = from + 1; to <= WORDS; to++) {
    const char *end = to < WORDS ? words[to] : NULL;
    unsigned visited = 0;
    needed |= longest_by_search(subset, words[to - 1]);
    prefix_table_visit_range(t, &(dw_range){words[from], strlen(words[from]), end, end ? strlen(end) : 0}, note_visit,
                             &visited);
    if (needed & ~visited || visited >> to) return false;
  }
  return true;
}

START_TEST(every_table_agrees_with_a_linear_search) {
  for (unsigned subset = 0; subset < 1u << WORDS; subset++) {
    struct prefix_table t = {0};
    bool right = true;
    for (unsigned i = 0, bit = 1; i < WORDS; i++, bit *= 2)
      if (subset & bit) right &= prefix_table_add(&t, words[i], strlen(words[i]), &bit, sizeof bit) == DW_OK;
    for (size_t i = 0; i < WORDS; i++) {
      right &= word_bit(prefix_table_match(&t, words[i], strlen(words[i]))) == longest_by_search(subset, words[i]);
      right &= ranges_are_covered(&t, subset, i);
    }
    if (subset) right &= prefix_table_add(&t, "", 0, NULL, 0) == DW_INVALID;
    prefix_table_free(&t);
    ck_assert_msg(right, "subset %#x", subset);
  }
}
END_TEST

START_TEST(a_writer_cannot_undercut_the_strictest_policy) {
  struct commit_policy p = {0};
  struct block_need need = {.mode = DW_ASYNC, .ack = DW_ACK_RECEIVED, .durability = DW_DURABILITY_OS};
  commit_policy_add(&p, &(struct write_policy){DW_SYNC, 0, 1});
  commit_policy_add(&p, &(struct write_policy){DW_SEMI_SYNC, 2, 0});
  commit_policy_add(&p, &(struct write_policy){DW_ASYNC, 0, 0});
  commit_policy_apply(&p, true, 1, &need);
  ck_assert(need.mode == DW_SYNC && need.acks == 2 && need.regions == 1 && !need.default_acks);
  ck_assert(need.ack == DW_ACK_DURABLE && need.durability == DW_DURABILITY_DISK);
}
END_TEST

START_TEST(a_policy_replaces_the_default_only_if_it_covers_all_keys) {
  const struct block_need usual = {.mode = DW_SYNC, .acks = 1, .from_default = true, .default_acks = true};
  struct commit_policy p = {0};
  struct block_need covered = usual, chosen = usual, mixed = usual, pinned = usual;
  commit_policy_add(&p, &(struct write_policy){.mode = DW_ASYNC});
  commit_policy_apply(&p, false, 1, &covered);
  commit_policy_apply(&p, true, 1, &chosen);
  commit_policy_add(&p, NULL);
  commit_policy_apply(&p, false, 1, &mixed);
  commit_policy_add(&p, &(struct write_policy){.mode = DW_SYNC});
  commit_policy_apply(&p, false, 1, &pinned);
  ck_assert(covered.mode == DW_ASYNC && covered.acks == 0);
  ck_assert(chosen.mode == DW_SYNC && mixed.mode == DW_SYNC);
  ck_assert(!pinned.from_default);
}
END_TEST

START_TEST(a_policy_that_the_cluster_cannot_keep_is_refused) {
  const struct member_summary five = {DW_SYNC, 2, 5, 2}, async = {DW_ASYNC, 1, 3, 1};
  const struct write_policy refused[] = {{DW_SYNC, 1, 0}, {DW_SYNC, 5, 0}, {DW_SYNC, 0, 2}};
  for (size_t i = 0; i < sizeof refused / sizeof *refused; i++)
    ck_assert_int_eq(write_policy_check(&refused[i], &five), DW_INVALID);
  ck_assert_int_eq(write_policy_check(&(struct write_policy){DW_SYNC, 4, 1}, &five), DW_OK);
  ck_assert_int_eq(write_policy_check(&(struct write_policy){.mode = DW_SEMI_SYNC}, &async), DW_INVALID);
  ck_assert_int_eq(write_policy_check(&(struct write_policy){.mode = DW_ASYNC}, &async), DW_OK);
}
END_TEST

#define PREFIX(text, ...)                                                                                              \
  { .name = text, .name_len = sizeof text - 1, __VA_ARGS__ }
#define RECORD(...)                                                                                                    \
  (&(struct policy_record){0, sizeof((dw_policy[]){__VA_ARGS__}) / sizeof(dw_policy), (dw_policy[]){__VA_ARGS__}})

START_TEST(another_cluster_must_protect_each_key_as_well) {
  const struct policy_record *ours =
      RECORD(PREFIX("log", .mode = DW_ASYNC), PREFIX("pay", .mode = DW_SYNC, .acks = 2, .ack_regions = 1));
  const struct policy_record *enough[] = {ours, RECORD(PREFIX("", .mode = DW_SYNC, .acks = 3, .ack_regions = 1),
                                                       PREFIX("pay:", .priority = DW_POLICY_BULK))};
  const struct policy_record *weaker[] = {
      &(struct policy_record){0},
      RECORD(PREFIX("pay", .mode = DW_SYNC, .acks = 2)),
      RECORD(PREFIX("pay", .mode = DW_SYNC, .ack_regions = 1)),
      RECORD(PREFIX("pay:", .mode = DW_SYNC, .acks = 2, .ack_regions = 1)),
      RECORD(PREFIX("pay", .kind = DW_POLICY_USER, .mode = DW_SYNC, .acks = 2, .ack_regions = 1)),
      RECORD(PREFIX("pay", .mode = DW_SYNC, .acks = 2, .ack_regions = 1), PREFIX("pay:test", .mode = DW_ASYNC))};
  for (size_t i = 0; i < sizeof enough / sizeof(void *); i++)
    ck_assert_int_eq(policy_record_check_other(ours, enough[i], "it"), DW_OK);
  for (size_t i = 0; i < sizeof weaker / sizeof(void *); i++)
    ck_assert_int_eq(policy_record_check_other(ours, weaker[i], "it"), DW_INVALID);
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_policy_rules");
  TCase *c = tcase_create("core");
  tcase_add_test(c, every_table_agrees_with_a_linear_search);
  tcase_add_test(c, a_writer_cannot_undercut_the_strictest_policy);
  tcase_add_test(c, a_policy_replaces_the_default_only_if_it_covers_all_keys);
  tcase_add_test(c, a_policy_that_the_cluster_cannot_keep_is_refused);
  tcase_add_test(c, another_cluster_must_protect_each_key_as_well);
  suite_add_tcase(s, c);
  return check_main(s);
}
