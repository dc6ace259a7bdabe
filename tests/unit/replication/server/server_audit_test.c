/* Tests the audit log: line format, hash chain, file rotation and floods of events. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "engine/commit/batch_v2.h"
#include "engine/core/engine.h"
#include "replication/server/audit/audit_anchors.h"
#include "replication/server/audit/audit_verify.h"
#include "replication/server/audit/audit_file.h"
#include "replication/server/audit/audit_read.h"
#include "replication/server/audit/audit_rate_limit.h"
#include "replication/server/audit/audit_writer.h"
#include "tests/support/check_main.h"
#include "wal/base/env.h"

static char dir[256], path[300];

static void make_dir(void) {
  snprintf(dir, sizeof dir, "%s/dw-audit-XXXXXX", getenv("TMPDIR") ? getenv("TMPDIR") : "/tmp");
  ck_assert_ptr_nonnull(mkdtemp(dir));
  snprintf(path, sizeof path, "%s/audit.log", dir);
}
static void remove_dir(void) {
  env_remove_tree(env_posix(), dir);
}

static void write_to(struct audit_file *f, int n) {
  struct failover_audit line = {
      .event = "promoted", .from_node = 1, .to_node = UINT64_MAX, .to_lsn = 77, .duration_ns = 5000000};
  struct audit_entry e;
  for (int i = 0; i < n; i++) {
    snprintf(line.why, sizeof line.why, "because %d, \"hash\":\"x\"", i);
    audit_entry_of(&e, &(struct audit_event){.decision = &line}, 1766000000123);
    ck_assert_int_eq(audit_file_write(f, (const struct audit_entry *[]){&e}, 1), DW_OK);
  }
}

static struct audit_file *open_log(uint64_t keep_bytes) {
  struct audit_file *f = NULL;
  ck_assert_int_eq(audit_file_open(dir, 3, keep_bytes, &f), DW_OK);
  return f;
}

static void write_lines(int n) {
  struct audit_file *f = open_log(0);
  write_to(f, n);
  audit_file_close(f);
}

static const char *older(uint64_t file) {
  static char name[340];
  snprintf(name, sizeof name, "%s.%06u", path, (unsigned)file);
  return name;
}

static char text[3000000];
static size_t text_n;
static void load(void) {
  FILE *f = fopen(path, "r");
  text_n = fread(text, 1, sizeof text - 1, f);
  text[text_n] = 0;
  fclose(f);
}
static void save(void) {
  unlink(path); /* a file that is truncated and written again is flushed */
  FILE *f = fopen(path, "w");
  fwrite(text, 1, text_n, f);
  fclose(f);
}

START_TEST(lines_are_chained_over_restarts) {
  struct audit_chain s;
  ck_assert_int_eq(audit_verify(path, &s), DW_NOT_FOUND);
  write_lines(3);
  write_lines(2);
  ck_assert_int_eq(audit_verify(path, &s), DW_OK);
  ck_assert_uint_eq(s.seq, 5);
  ck_assert_uint_eq(s.torn, 0);
  load();
  ck_assert(strncmp(text, "{\"seq\":1,\"time\":\"2025-12-17T19:33:20.123Z\"", 42) == 0);
  ck_assert(strstr(text, "\"node\":\"3\",\"event\":\"promoted\"") != NULL);
  ck_assert(strstr(text, "\"from\":\"1\",\"to\":\"18446744073709551615\"") != NULL);
  ck_assert(strstr(text, "\"to_lsn\":77,\"duration_ms\":5,") != NULL);
}
END_TEST

/* A node decides before it has a directory, and does not wait for its disk. */
START_TEST(lines_wait_for_their_log_and_none_is_lost_at_the_end) {
  struct audit *a;
  struct audit_chain s;
  ck_assert_int_eq(audit_writer_start(NULL, NULL, &a), DW_OK);
  for (int i = 0; i < 100; i++) {
    struct failover_audit line = {.event = "promoted", .from_node = (uint64_t)i + 1};
    if (i == 50) ck_assert_int_eq(audit_writer_open(a, dir, 3, 0), DW_OK);
    audit_record(a, &(struct audit_event){.decision = &line});
  }
  audit_writer_end(a);
  ck_assert_int_eq(audit_verify(path, &s), DW_OK);
  ck_assert_uint_eq(s.seq, 100);
  load();
  const char *at = text;
  for (int i = 1; i <= 100; i++) {
    char from[40];
    snprintf(from, sizeof from, "\"from\":\"%d\"", i);
    ck_assert_ptr_nonnull(at = strstr(at, from));
  }
}
END_TEST

START_TEST(every_changed_byte_shows) {
  struct audit_chain s;
  write_lines(3);
  load();
  size_t all = text_n;
  for (size_t i = 0; i < all; i++) {
    text[i] ^= 1;
    save();
    int rc = audit_verify(path, &s);
    /* A last line without its end is what a crash leaves. */
    ck_assert_msg(i == all - 1 ? rc == DW_OK && s.torn == 1 && s.seq == 2 : rc == DW_CORRUPT, "byte %zu", i);
    text[i] ^= 1;
  }
}
END_TEST

START_TEST(a_line_that_was_taken_out_or_put_in_shows) {
  struct audit_chain s;
  write_lines(3);
  load();
  char *second = strchr(text, '\n') + 1, *third = strchr(second, '\n') + 1;
  size_t gone = (size_t)(third - second);
  char copy[2000];
  memcpy(copy, second, gone);
  memmove(second, third, text_n - (size_t)(third - text));
  text_n -= gone;
  save();
  ck_assert_int_eq(audit_verify(path, &s), DW_CORRUPT);
  ck_assert(strstr(dw_last_error(), "line 2") != NULL);
  memmove(second + 2 * gone, second, text_n - (size_t)(second - text));
  memcpy(second, copy, gone);
  memcpy(second + gone, copy, gone);
  text_n += 2 * gone;
  save();
  ck_assert_int_eq(audit_verify(path, &s), DW_CORRUPT);
  ck_assert(strstr(dw_last_error(), "line 3") != NULL);
  write_lines(1); /* nothing is added to what can't be trusted, and the record goes on */
  ck_assert_int_eq(audit_verify(older(1), &s), DW_CORRUPT);
  ck_assert_int_eq(audit_verify(path, &s), DW_OK);
  ck_assert_uint_eq(s.seq, 2);
  load();
  ck_assert_ptr_nonnull(strstr(text, "\"event\":\"rotated\",\"why\":\"audit.log: line 3 breaks the hash chain"));
}
END_TEST

START_TEST(a_piece_left_by_a_crash_is_torn_not_damage) {
  struct audit_chain s;
  write_lines(2);
  load();
  size_t whole = text_n;
  for (size_t cut = 1; cut < 60; cut += 7) {
    text_n = whole - cut;
    save();
    if (cut == 1) { /* only the line feed is missing: the line is whole */
      ck_assert_int_eq(audit_verify(path, &s), DW_OK);
      ck_assert_uint_eq(s.seq, 2);
      continue;
    }
    ck_assert_int_eq(audit_verify(path, &s), DW_OK);
    ck_assert_uint_eq(s.seq, 1);
    ck_assert_uint_eq(s.torn, 1);
    write_lines(2);
    ck_assert_int_eq(audit_verify(path, &s), DW_OK);
    ck_assert_uint_eq(s.seq, 3);
    ck_assert_uint_eq(s.torn, 1);
  }
}
END_TEST

START_TEST(an_event_that_was_put_in_is_no_piece_but_a_line_with_a_hole_is) {
  static const char *const made_up[] = {"{\"seq\":3,\"event\":\"user\",\"what\":\"never\"}", " {\"event\":\"x\"} \r"};
  struct audit_chain s;
  write_lines(3);
  load();
  char *third = strstr(text, "{\"seq\":3,"), line[AUDIT_LINE_BYTES];
  const size_t before = (size_t)(third - text);
  snprintf(line, sizeof line, "%.4000s", third);
  for (size_t i = 0; i < 4; i++) {
    text_n = before + (size_t)sprintf(third, "%s%s%s", made_up[i % 2], i < 2 ? "\n" : "", i < 2 ? line : "");
    save();
    ck_assert_int_eq(audit_verify(path, &s), DW_CORRUPT);
    ck_assert_msg(strstr(dw_last_error(), "line 3 ") != NULL, "%s", dw_last_error());
  }
  text_n = before + (size_t)sprintf(third, "%s%s", line, line);
  memset(strstr(third, "because"), 0, 7); /* what a power cut may leave */
  save();
  ck_assert_int_eq(audit_verify(path, &s), DW_OK);
  ck_assert(s.seq == 3 && s.torn == 1);
}
END_TEST

static void keep_finding(void *arg, const char *sentence) {
  snprintf(arg, 200, "%s", sentence);
}

START_TEST(a_later_file_that_was_emptied_shows_without_anchors) {
  char finding[200] = "";
  const struct audit_check fresh = {.from = 1, .found = keep_finding, .arg = finding};
  struct audit_check c = fresh;
  write_lines(2);
  ck_assert_int_eq(rename(path, older(1)), 0);
  write_lines(2);
  ck_assert(audit_check_dir(dir, &c) == DW_OK && c.files == 2 && !c.findings);
  ck_assert_int_eq(truncate(path, 0), 0);
  c = fresh;
  ck_assert_int_eq(audit_check_dir(dir, &c), DW_OK);
  ck_assert_msg(c.findings == 1 && strstr(finding, "audit.log was truncated: even its first line is missing"), "%s",
                finding);
}
END_TEST

START_TEST(a_line_of_any_length_is_no_trace_of_a_crash_and_is_not_read_into_memory) {
  struct audit_chain s;
  write_lines(2);
  load();
  memset(text + text_n, 'x', 5000);
  text_n += 5000;
  save();
  ck_assert_int_eq(audit_verify(path, &s), DW_CORRUPT);
  ck_assert_msg(strstr(dw_last_error(), "line 3 is damaged: it is longer than") != NULL, "%s", dw_last_error());
}
END_TEST

/* Lines and counts of an event in the text. */
static void add_up(const char *event, uint64_t *lines, uint64_t *events) {
  char want[80];
  snprintf(want, sizeof want, "\"event\":\"%s\"", event);
  *lines = *events = 0;
  for (const char *at = text, *end; (end = memchr(at, '\n', text_n - (size_t)(at - text))); at = end + 1) {
    const char *count = memmem(at, (size_t)(end - at), "\"count\":", 8);
    if (!memmem(at, (size_t)(end - at), want, strlen(want))) continue;
    ++*lines;
    *events += count ? strtoull(count + 8, NULL, 10) : 1;
  }
}

START_TEST(a_flood_of_refusals_is_summed_up_and_takes_no_room_from_others) {
  struct audit *a;
  uint64_t lines, events, other_lines, others;
  ck_assert_int_eq(audit_writer_start(NULL, NULL, &a), DW_OK);
  for (int i = 0; i < 5000; i++) {
    char address[40], user[20];
    snprintf(address, sizeof address, "10.0.0.9:%d", i);
    snprintf(user, sizeof user, "u%d", i % 2 ? i : 0);
    audit_record(a, &(struct audit_event){.kind = AUDIT_REFUSAL, .event = "refused", .address = address, .user = user});
  }
  audit_record(a, &(struct audit_event){.kind = AUDIT_LOGIN, .event = "log-in", .user = "alice"});
  ck_assert_int_eq(audit_writer_open(a, dir, 3, 0), DW_OK);
  audit_writer_end(a);
  load();
  add_up("refused", &lines, &events);
  add_up("other-refusals", &other_lines, &others);
  ck_assert_uint_eq(events + others, 5000);
  ck_assert_uint_le(lines + other_lines, 200);
  ck_assert_ptr_nonnull(strstr(text, "\"address\":\"10.0.0.9\",\"user\":\"u0\",\"count\":2497,"));
  ck_assert_ptr_nonnull(strstr(text, "\"user\":\"alice\""));
}
END_TEST

START_TEST(what_finds_no_room_is_counted) {
  struct audit *a;
  uint64_t lines, events;
  ck_assert_int_eq(audit_writer_start(NULL, NULL, &a), DW_OK);
  for (unsigned i = 0; i < AUDIT_WAITING + 7; i++) audit_record(a, &(struct audit_event){.event = "command"});
  ck_assert_int_eq(audit_writer_open(a, dir, 3, 0), DW_OK);
  audit_writer_end(a);
  load();
  add_up("command", &lines, &events);
  ck_assert_uint_eq(lines, AUDIT_WAITING);
  add_up("lost", &lines, &events);
  ck_assert_uint_eq(events, 7);
}
END_TEST

START_TEST(hostile_text_stays_text_and_fits_a_line) {
  static char quotes[5000];
  struct audit_chain s;
  struct audit_entry e[2];
  memset(quotes, '"', sizeof quotes - 1);
  const char *q = quotes;
  audit_entry_of(&e[0], &(struct audit_event){AUDIT_ACTION, q, q, q, q, q, q, q, NULL}, UINT32_MAX);
  e[0].count = UINT64_MAX;
  audit_entry_of(&e[1], &(struct audit_event){.event = "log-in", .user = "x\",\"user\":\"root\n\x1b[2J\xff"}, 1);
  struct audit_file *f = NULL;
  ck_assert_int_eq(audit_file_open(dir, UINT64_MAX, 0, &f), DW_OK);
  ck_assert_int_eq(audit_file_write(f, (const struct audit_entry *[]){&e[0], &e[1]}, 2), DW_OK);
  audit_file_close(f);
  ck_assert_int_eq(audit_verify(path, &s), DW_OK);
  ck_assert_uint_eq(s.seq, 2);
  load();
  ck_assert_ptr_nonnull(strstr(text, "\\\"...\",\"why\""));
  ck_assert_ptr_nonnull(strstr(text, "\"user\":\"x\\\",\\\"user\\\":\\\"root??[2J?\""));
}
END_TEST

START_TEST(two_writers_keep_one_chain_from_file_to_file_and_the_oldest_go) {
  struct audit_chain s, before;
  struct audit_file *daemon = open_log(16000), *tool = open_log(16000);
  for (int i = 0; i < 30; i++) write_to(daemon, 1 + i % 2), write_to(tool, 1);
  ck_assert_ptr_null(audit_file_trouble(daemon));
  ck_assert_ptr_null(audit_file_trouble(tool));
  audit_file_close(daemon);
  audit_file_close(tool);
  ck_assert_int_eq(audit_verify(path, &s), DW_OK);
  const uint64_t kept_from = s.head.kept_from;
  ck_assert_uint_gt(kept_from, 2);
  ck_assert_uint_ge(s.head.file - kept_from, 4);
  ck_assert_int_ne(access(older(kept_from - 1), F_OK), 0);
  for (; s.head.file > kept_from; s = before) {
    ck_assert_int_eq(audit_verify(older(s.head.file - 1), &before), DW_OK);
    ck_assert_mem_eq(before.sha, s.head.after, sizeof s.sha);
  }
}
END_TEST

/* As logrotate does it, by either of its ways. */
START_TEST(a_file_that_is_taken_away_or_emptied_is_followed_by_one_that_names_its_last_hash) {
  struct audit_chain s;
  struct audit_file *f = open_log(0);
  write_to(f, 3);
  const struct audit_chain before = *audit_file_chain(f);
  ck_assert_int_eq(_i ? truncate(path, 0) : unlink(path), 0);
  write_to(f, 1);
  ck_assert_str_eq(audit_file_trouble(f), _i ? "audit.log was truncated" : "audit.log was removed or renamed");
  audit_file_close(f);
  ck_assert_int_eq(audit_verify(path, &s), DW_OK);
  ck_assert_uint_eq(s.head.file, 2);
  ck_assert_mem_eq(s.head.after, before.sha, sizeof s.sha);
}
END_TEST

/* As the first release has written it. */
START_TEST(lines_without_sha256_are_taken_into_its_chain) {
  struct audit_chain s[2];
  for (int i = 0; i < 2; i++) {
    char hex[33];
    text_n = (size_t)sprintf(text, "{\"seq\":1,\"event\":\"%s\",\"prev\":\"%032d\"", i ? "kept" : "back", 0);
    const struct hash128 hash = hash128(text, text_n);
    hash128_hex(&hash, hex);
    text_n += (size_t)sprintf(text + text_n, ",\"hash\":\"%s\"}\n", hex);
    save();
    ck_assert_int_eq(audit_verify(path, &s[i]), DW_OK);
    write_lines(1);
    struct audit_chain after;
    ck_assert_int_eq(audit_verify(path, &after), DW_OK);
    ck_assert_uint_eq(after.seq, 2);
  }
  ck_assert_mem_ne(s[0].sha, s[1].sha, sizeof s[0].sha);
}
END_TEST

START_TEST(anchors_come_in_pages_and_of_one_node_alone) {
  const unsigned each = 2 * ANCHOR_PAGE + 1;
  uint8_t cursor[ANCHOR_CURSOR_BYTES] = {0};
  struct buf rows = {0};
  dw_engine *e;
  dw_batch *b = dw_batch_create();
  ck_assert_int_eq(dw_open(dir, NULL, &e), DW_OK);
  ck_assert_int_eq(engine_upgrade(e, true, NULL), DW_OK);
  for (unsigned i = 0; i < 3 * each; i++) {
    uint8_t key[20] = {[7] = (uint8_t)(1 + i % 3), [8] = 0xff, [18] = (uint8_t)(i >> 8), [19] = (uint8_t)i};
    uint8_t row[ANCHOR_ROW_BYTES] = {1};
    anchor_encode(&(struct anchor){.node_id = key[7], .file = 1, .line = 1 + i / 3}, row + 8);
    ck_assert_int_eq(batch_put_in(b, NS_AUDIT, key, sizeof key, row, sizeof row), DW_OK);
  }
  ck_assert_int_eq(dw_write(e, NULL, b, NULL), DW_OK);
  for (int page = 0; page < 3; page++) {
    bool more;
    ck_assert_int_eq(anchor_rows(e, 2, cursor, &rows, &more), DW_OK);
    ck_assert_int_eq(more, page < 2);
  }
  ck_assert_uint_eq(rows.len, (size_t)each * ANCHOR_ROW_BYTES);
  for (size_t i = 0; i < each; i++) {
    struct anchor a;
    uint32_t hour;
    ck_assert(anchor_row_decode(rows.data + i * ANCHOR_ROW_BYTES, &a, &hour) && a.node_id == 2 && a.line == i + 1);
  }
  buf_free(&rows);
  dw_batch_destroy(b);
  ck_assert_int_eq(dw_close(e), DW_OK);
}
END_TEST

int main(void) {
  Suite *s = suite_create("audit");
  TCase *t = tcase_create("log");
  tcase_add_checked_fixture(t, make_dir, remove_dir);
  tcase_add_test(t, lines_are_chained_over_restarts);
  tcase_add_test(t, lines_wait_for_their_log_and_none_is_lost_at_the_end);
  tcase_add_test(t, every_changed_byte_shows);
  tcase_add_test(t, a_line_that_was_taken_out_or_put_in_shows);
  tcase_add_test(t, a_piece_left_by_a_crash_is_torn_not_damage);
  tcase_add_test(t, an_event_that_was_put_in_is_no_piece_but_a_line_with_a_hole_is);
  tcase_add_test(t, a_later_file_that_was_emptied_shows_without_anchors);
  tcase_add_test(t, a_line_of_any_length_is_no_trace_of_a_crash_and_is_not_read_into_memory);
  tcase_add_test(t, a_flood_of_refusals_is_summed_up_and_takes_no_room_from_others);
  tcase_add_test(t, what_finds_no_room_is_counted);
  tcase_add_test(t, hostile_text_stays_text_and_fits_a_line);
  tcase_add_test(t, two_writers_keep_one_chain_from_file_to_file_and_the_oldest_go);
  tcase_add_loop_test(t, a_file_that_is_taken_away_or_emptied_is_followed_by_one_that_names_its_last_hash, 0, 2);
  tcase_add_test(t, lines_without_sha256_are_taken_into_its_chain);
  tcase_add_test(t, anchors_come_in_pages_and_of_one_node_alone);
  suite_add_tcase(s, t);
  return check_main(s);
}
