/* Tests the rules for regions: settings, acknowledgements, promises, and the primary's record of who is in sync. */
#include "replication/stream/acks/region_sync.h"
#include "tests/support/check_main.h"
#include "tests/unit/replication/membership/voter_fixture.h"
#include "wal/base/status.h"

#define MS 1000000ull
#define EPOCH (5ull << 32)

static int set(const char *name, const char *value) {
  return apply(CLUSTER_SET, "", name, value);
}

/* Node N is in the region that the Nth letter names. */
static void start_regions(const char *layout, unsigned acks, const char *ack_regions, const char *on_loss) {
  start_record((unsigned)strlen(layout), DW_SYNC, acks);
  for (unsigned i = 0; layout[i]; i++) r.entry[i].region[0] = layout[i];
  ck_assert_int_eq(set("ack-regions", ack_regions), DW_OK);
  ck_assert_int_eq(set("on-region-loss", on_loss), DW_OK);
  next_version(false);
}

static struct region_names names(const char *letters) {
  struct region_names list = {0};
  for (; *letters; letters++) list.name[list.count++][0] = *letters;
  return list;
}

static void store(const char *letters) {
  stored_regions =
      (struct region_record){.revision = 7, .since = r.regions.since, .term = 1, .in_sync = names(letters)};
}

static void require(const char *letters) {
  quorum_require(&q, &voters, &(struct region_list){LIST_NAMED, names(letters)}, NULL);
  count_marks();
}

static dw_lsn acknowledged(void) {
  return marks.mark[LEVEL_DURABLE][r.acks - 1];
}

/* ---- settings --------------------------------------------------------------------------------- */

START_TEST(the_voters_must_be_able_to_satisfy_the_setting) {
  start_record(2, DW_SYNC, 1);
  ck_assert_int_eq(set("ack-regions", "1"), DW_INVALID);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "every voter needs a region"));
  const char *refused[][2] = {{"ack-regions", "2"},        {"ack-regions", "-1"},     {"ack-regions", "8"},
                              {"on-region-loss", "go on"}, {"region-timeout", "1ms"}, {"region-timeout", "soon"}};
  for (size_t i = 0; i < sizeof refused / sizeof *refused; i++) {
    start_regions("aab", 1, "1", "wait");
    ck_assert_msg(set(refused[i][0], refused[i][1]) == DW_INVALID, "%s=%s", refused[i][0], refused[i][1]);
  }
  start_regions("aab", 1, "1", "wait");
  ck_assert_int_eq(apply(MEMBER_SET, "n3", "region", "a"), DW_INVALID);
  start_regions("aab", 1, "1", "wait");
  next_version(true);
  ck_assert_int_eq(apply(MEMBER_REMOVE, "n3", "", ""), DW_INVALID);
}
END_TEST

START_TEST(each_period_of_continuing_has_its_own_number) {
  start_regions("ab", 1, "0", "continue");
  ck_assert_uint_eq(r.regions.since, 0);
  ck_assert_int_eq(set("ack-regions", "1"), DW_OK);
  const uint64_t first = r.regions.since;
  next_version(false);
  ck_assert_int_eq(set("region-timeout", "5s"), DW_OK);
  ck_assert(first && r.regions.since == first);
  ck_assert_int_eq(set("on-region-loss", "wait"), DW_OK);
  ck_assert_int_eq(set("on-region-loss", "continue"), DW_OK);
  ck_assert_uint_gt(r.regions.since, first);
  ck_assert_int_eq(apply(MEMBER_SET, "n2", "max-lag", "5m"), DW_OK);
  static struct member_record copy;
  struct buf bytes = {0};
  ck_assert_int_eq(member_record_encode(&r, &bytes), DW_OK);
  ck_assert_int_eq(member_record_decode(bytes.data, bytes.len, &copy), DW_OK);
  buf_free(&bytes);
  ck_assert(copy.continues && copy.regions.acks == 1 && copy.region_timeout_ms == 5000);
  ck_assert(copy.regions.since == r.regions.since && copy.old_regions.since == first);
  ck_assert(copy.entry[1].max_lag_ms == 300000 && copy.entry[1].old_region[0] == 'b');
}
END_TEST

/* ---- quorums ---------------------------------------------------------------------------------- */

static const struct {
  const char *layout;
  unsigned acks;
  const char *ack_regions, *in_sync; /* NULL: on-region-loss=wait */
} clusters[] = {{"ab", 1, "1", NULL},    {"aab", 1, "1", NULL},   {"aabb", 1, "1", NULL}, {"aabb", 2, "1", NULL},
                {"aabbc", 1, "1", NULL}, {"aabbc", 1, "2", NULL}, {"aabb", 1, "0", NULL}, {"aabb", 1, "1", "ab"},
                {"aaabb", 1, "1", "a"},  {"aabbc", 2, "2", "ab"}, {"aabb", 3, "1", "a"},  {"abb", 1, "1", "a"}};

/* Tries every group of followers that may have a write or a record. The other followers try to elect one of them. */
START_TEST(a_write_is_acknowledged_exactly_when_the_nodes_that_lack_it_cannot_elect_a_primary) {
  const char *in_sync = clusters[_i].in_sync;
  const unsigned count = (unsigned)strlen(clusters[_i].layout);
  for (unsigned has = 0; has < BIT(count + 1); has += BIT(2)) {
    const unsigned lacking = (BIT(count + 1) - BIT(2)) & ~has;
    bool elected = false;
    start_regions(clusters[_i].layout, clusters[_i].acks, clusters[_i].ack_regions, in_sync ? "continue" : "wait");
    if (in_sync) store(in_sync);
    for (unsigned node = 2; node <= count; node++) elected |= lacking & BIT(node) && is_elected(node, 0, lacking, 0);
    start_primary(RECORD_LSN);
    if (in_sync) require(in_sync);
    for (unsigned node = 2; node <= count; node++) acknowledge(node, RECORD_LSN - (lacking >> node & 1));
    ck_assert_msg(elected == (acknowledged() < RECORD_LSN), "a write on %#x", has);
    ck_assert_msg(elected == !marks.membership_lsn, "a record on %#x", has);
  }
}
END_TEST

START_TEST(a_region_has_a_write_only_when_it_is_on_disk_there) {
  start_regions("aab", 1, "1", "wait");
  start_primary(0);
  acknowledge(2, 20);
  acknowledge_from(3, 3, 20, 10);
  ck_assert(acknowledged() == 10 && marks.mark[LEVEL_RECEIVED][0] == 10 && marks.regions.durable[0] == 10);
}
END_TEST

START_TEST(one_region_can_elect_a_primary_only_once_the_setting_is_committed) {
  start_regions("aabb", 1, "0", "wait");
  ck_assert(!is_elected(3, 0, BIT(4), 0));
  ck_assert_int_eq(set("ack-regions", "1"), DW_OK);
  ck_assert(!is_elected(3, RECORD_LSN, BIT(4), 0));
  ck_assert(is_elected(3, 0, BIT(4), 0));
  ck_assert(!is_elected(3, 0, BIT(2) | BIT(1), BIT(1)));
}
END_TEST

START_TEST(a_member_that_moves_counts_in_both_regions_until_the_move_is_committed) {
  start_regions("aab", 1, "1", "wait");
  ck_assert_int_eq(apply(MEMBER_SET, "n2", "region", "b"), DW_OK);
  start_primary(RECORD_LSN);
  acknowledge(2, 20);
  ck_assert(!acknowledged() && !marks.membership_lsn && marks.regions.state == REGIONS_TOO_FEW);
  use_record(0);
  ck_assert(acknowledged() == 20 && marks.regions.state == REGIONS_ENOUGH);
}
END_TEST

START_TEST(a_candidate_obeys_the_record_of_the_regions) {
  start_regions("aabb", 1, "1", "continue");
  store("a");
  ck_assert(!is_elected(3, 0, BIT(1) | BIT(2) | BIT(4), 0));
  ck_assert_ptr_nonnull(strstr(p.text, "out of sync"));
  store("ab");
  stored_regions.epoch = 1;
  stored_regions.lsn = 6;
  ck_assert(!is_elected(3, 0, BIT(4), 0));
  stored_regions.lsn = 5;
  stored_regions.term = 40;
  ck_assert(is_elected(3, 0, BIT(4), 0) && promotion_next(&p) == PROMOTION_CLAIM);
  ck_assert(p.regions.term == 41 && p.epoch >> 32 == 41 && p.regions.revision == 7);
  promotion_claimed(&p, _i ? DW_CONFLICT : DW_OK, 2);
  ck_assert_int_eq(promotion_next(&p), _i ? PROMOTION_FAILED : PROMOTION_BEGIN);
  stored_regions.since++; /* of another period, so it counts as missing */
  ck_assert(!is_elected(3, 0, BIT(2) | BIT(4), 0));
  ck_assert(is_elected(3, 0, BIT(1) | BIT(2) | BIT(4), 0));
}
END_TEST

START_TEST(only_a_forced_promotion_goes_on_without_the_coordinator) {
  start_regions("ab", 1, "1", "continue");
  voters_of(&r, 0, 2, directory(2), &voters);
  const struct promotion_config config = {
      .node_id = 2, .peers = 1, .mode = DW_SYNC, .force = _i, .timeout_ns = 1000, .voters = &voters};
  promotion_start(&p, &config, &(struct promotion_self){.durable = {.epoch = 1, .lsn = 5}}, 0);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_READ_REGIONS);
  promotion_tick(&p, promotion_next_tick(&p));
  ck_assert_int_eq(promotion_next(&p), _i ? PROMOTION_WAIT : PROMOTION_FAILED);
}
END_TEST

/* ---- the record of the regions ---------------------------------------------------------------- */

static struct region_sync sync_state;
static struct region_sync_input in;

static void step(uint64_t ms) {
  in.now_ns += ms * MS;
  (void)region_sync_step(&sync_state, &q, &voters, &in);
  count_marks();
}

static void reply(int rc) {
  (void)region_sync_reply(&sync_state, &q, &voters, EPOCH, &(struct region_reply){.rc = rc, .record = stored_regions});
  count_marks();
}

static bool writes(void) {
  return region_sync_request(&sync_state).write;
}

static void carry_out_write(void) {
  ck_assert(writes());
  stored_regions = region_sync_request(&sync_state).record;
  stored_regions.revision++;
}

static void log_grows_to(dw_lsn lsn) {
  in.tail.lsn = in.durable_lsn = lsn;
}

/* Node 1 has restarted as the primary of "aab". Node 2 has LSN 10, and node 3 has LSN 20, the end of the log. */
static void start_sync(void) {
  start_regions("aab", 1, "1", "continue");
  start_primary(0);
  acknowledge(2, 10);
  acknowledge(3, 20);
  sync_state = (struct region_sync){0};
  in = (struct region_sync_input){.now_ns = 1, .timeout_ns = 2000 * MS, .tail = {.epoch = EPOCH}};
  log_grows_to(20);
  step(0);
  store("ab");
}

static void lose_region(void) {
  reply(DW_OK);
  step(0);
  quorum_gone(&q, &connections[3], 1);
  step(2000);
  ck_assert(!q.changing);
  step(1);
  step(0);
}

START_TEST(a_primary_needs_all_voters_until_it_has_read_a_record_of_its_term) {
  start_sync();
  ck_assert_uint_eq(acknowledged(), 10);
  stored_regions.term = 6;
  reply(DW_OK);
  ck_assert_uint_eq(acknowledged(), 10);
  stored_regions.term = 5;
  reply(DW_OK);
  ck_assert_uint_eq(acknowledged(), 20);
}
END_TEST

START_TEST(a_loss_is_recorded_when_the_remaining_voters_have_everything) {
  start_sync();
  lose_region();
  ck_assert(q.changing && !writes());
  log_grows_to(30);
  acknowledge(2, 30);
  step(0);
  ck_assert(writes() && acknowledged() == 20);
  carry_out_write();
  ck_assert(stored_regions.in_sync.count == 1 && stored_regions.lsn == 20 && stored_regions.term == 5);
  reply(DW_OK);
  ck_assert(acknowledged() == 30 && marks.regions.state == REGIONS_ENOUGH);
}
END_TEST

START_TEST(a_write_without_an_answer_is_repeated_until_the_revision_has_changed) {
  start_sync();
  acknowledge(2, 20);
  lose_region();
  reply(_i ? DW_CONFLICT : DW_TIMEOUT);
  acknowledge(3, 40); /* the region is back, but the write may still arrive */
  step(0);
  reply(DW_OK);
  ck_assert(writes() && acknowledged() == 20);
  carry_out_write();
  reply(DW_TIMEOUT);
  acknowledge(2, 50);
  ck_assert_uint_eq(acknowledged(), 40);
  reply(DW_OK);
  ck_assert_uint_eq(acknowledged(), 50);
}
END_TEST

START_TEST(a_region_is_waited_for_before_it_is_recorded_as_back) {
  start_sync();
  store("a");
  reply(DW_OK);
  for (int i = 0; i < 5; i++) step(499);
  log_grows_to(30);
  acknowledge(2, 30);
  ck_assert(!q.changing && acknowledged() == 30);
  step(10);
  step(0);
  ck_assert(q.changing && !writes() && acknowledged() == 20);
  acknowledge(3, 30);
  step(0);
  carry_out_write();
  ck_assert(stored_regions.in_sync.count == 2 && stored_regions.lsn == 30);
}
END_TEST

START_TEST(a_region_returns_also_if_the_timeout_is_as_short_as_a_tick) {
  start_sync();
  in.timeout_ns = 100 * MS;
  store("a");
  reply(DW_OK);
  for (int i = 0; i < 3; i++) step(101);
  ck_assert(q.changing);
}
END_TEST

START_TEST(a_deleted_record_is_written_again_only_while_its_quorum_is_connected) {
  start_sync();
  acknowledge(2, 20);
  reply(DW_OK);
  quorum_gone(&q, &connections[3], 1);
  stored_regions = (struct region_record){0};
  reply(DW_OK);
  for (int i = 0; i < 10; i++) step(1000);
  ck_assert(!writes());
  acknowledge(3, 20);
  step(0);
  step(0);
  carry_out_write();
  ck_assert(stored_regions.in_sync.count == 2 && stored_regions.revision == 1);
}
END_TEST

int main(void) {
  Suite *s = suite_create("regions");
  TCase *t = tcase_create("regions");
  tcase_add_checked_fixture(t, NULL, teardown);
  tcase_add_test(t, the_voters_must_be_able_to_satisfy_the_setting);
  tcase_add_test(t, each_period_of_continuing_has_its_own_number);
  tcase_add_loop_test(t, a_write_is_acknowledged_exactly_when_the_nodes_that_lack_it_cannot_elect_a_primary, 0,
                      sizeof clusters / sizeof *clusters);
  tcase_add_test(t, a_region_has_a_write_only_when_it_is_on_disk_there);
  tcase_add_test(t, one_region_can_elect_a_primary_only_once_the_setting_is_committed);
  tcase_add_test(t, a_member_that_moves_counts_in_both_regions_until_the_move_is_committed);
  tcase_add_loop_test(t, a_candidate_obeys_the_record_of_the_regions, 0, 2);
  tcase_add_loop_test(t, only_a_forced_promotion_goes_on_without_the_coordinator, 0, 2);
  tcase_add_test(t, a_primary_needs_all_voters_until_it_has_read_a_record_of_its_term);
  tcase_add_test(t, a_loss_is_recorded_when_the_remaining_voters_have_everything);
  tcase_add_loop_test(t, a_write_without_an_answer_is_repeated_until_the_revision_has_changed, 0, 2);
  tcase_add_test(t, a_region_is_waited_for_before_it_is_recorded_as_back);
  tcase_add_test(t, a_region_returns_also_if_the_timeout_is_as_short_as_a_tick);
  tcase_add_test(t, a_deleted_record_is_written_again_only_while_its_quorum_is_connected);
  suite_add_tcase(s, t);
  return check_main(s);
}
