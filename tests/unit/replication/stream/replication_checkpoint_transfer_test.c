/* Tests the sender and the receiver of a checkpoint transfer, each without the other. */
#include <stdlib.h>

#include "replication/stream/checkpoint_transfer.h"
#include "tests/support/check_main.h"
#include "tests/support/models/repl_sim.h"

static struct ckpt_manifest manifest(void) {
  struct ckpt_manifest m = {.id = sim_id(4)};
  ckpt_manifest_add(&m, "a", 600000);
  ckpt_manifest_add(&m, "empty", 0);
  ckpt_manifest_add(&m, "b", 10000000);
  return m;
}

static struct msg_ckpt_want want(uint8_t store[24], uint64_t a, uint64_t e, uint64_t b) {
  put_u64(store, a), put_u64(store + 8, e), put_u64(store + 16, b);
  return (struct msg_ckpt_want){.id = sim_id(4), .count = 3, .offsets = store};
}

START_TEST(at_most_a_window_of_chunks_is_unacknowledged) {
  struct ckpt_manifest m = manifest();
  struct ckpt_sender s;
  uint8_t store[24], data[MSG_CHUNK_BYTES] = {0};
  uint32_t file, n, skip;
  uint64_t off, sent = 0;
  ckpt_sender_init(&s, &m);
  ck_assert_int_eq(ckpt_sender_next(&s, &file, &off, &n), CKPT_WAIT); /* until WANT */
  struct msg_ckpt_want w = want(store, CKPT_HELD, CKPT_HELD, 0);
  ck_assert_int_eq(ckpt_sender_want(&s, &w), DW_OK);
  ck_assert_int_eq(ckpt_sender_want(&s, &w), DW_CORRUPT);
  while (ckpt_sender_next(&s, &file, &off, &n) == CKPT_READ) {
    ck_assert_uint_eq(file, 2);
    ck_assert_uint_eq(off, sent);
    ckpt_sender_read(&s, data, n, &skip);
    sent += n;
  }
  ck_assert_uint_le(sent, CKPT_WINDOW_BYTES);
  ck_assert_uint_gt(sent, CKPT_WINDOW_BYTES - 2 * MSG_CHUNK_BYTES);
  ck_assert_int_eq(ckpt_sender_ack(&s, sent + 1), DW_CORRUPT);
  ck_assert_int_eq(ckpt_sender_ack(&s, MSG_CHUNK_BYTES), DW_OK);
  ck_assert_int_eq(ckpt_sender_next(&s, &file, &off, &n), CKPT_READ);
  ckpt_sender_free(&s);
}
END_TEST

START_TEST(a_resumed_file_is_hashed_whole_and_sent_from_where_it_stopped) {
  struct ckpt_manifest m = manifest();
  struct ckpt_sender s;
  uint8_t store[24];
  uint8_t *data = malloc(600000);
  for (size_t i = 0; i < 600000; i++) data[i] = (uint8_t)(i >> 3);
  uint32_t file, n, skip;
  uint64_t off, sent = 0;
  ckpt_sender_init(&s, &m);
  if (_i) s.chunk_bytes = 1000; /* under a rate limit */
  struct msg_ckpt_want w = want(store, 300000, 0, CKPT_HELD);
  ck_assert_int_eq(ckpt_sender_want(&s, &w), DW_OK);
  while (ckpt_sender_next(&s, &file, &off, &n) == CKPT_READ) {
    ckpt_sender_read(&s, data + off, n, &skip);
    sent += n - skip;
    ck_assert_uint_le(n - skip, s.chunk_bytes);
    if (skip == n) ck_assert_uint_eq(n, MSG_CHUNK_BYTES); /* what is not sent is read at full speed */
  }
  ck_assert_uint_eq(sent, 300000);
  struct hash128 got, whole = hash128(data, 600000), nothing = hash128("", 0);
  ck_assert_int_eq(ckpt_sender_next(&s, &file, &off, &n), CKPT_FILE_END);
  ckpt_sender_file_end(&s, &got);
  ck_assert(hash128_eq(&got, &whole));
  ck_assert_int_eq(ckpt_sender_next(&s, &file, &off, &n), CKPT_FILE_END); /* the empty one */
  ckpt_sender_file_end(&s, &got);
  ck_assert(hash128_eq(&got, &nothing));
  ck_assert_int_eq(ckpt_sender_next(&s, &file, &off, &n), CKPT_DONE);
  free(data);
  ckpt_sender_free(&s);
}
END_TEST

START_TEST(a_want_that_does_not_fit_the_manifest_is_refused) {
  struct ckpt_manifest m = manifest();
  struct ckpt_sender s;
  uint8_t store[24];
  ckpt_sender_init(&s, &m);
  struct msg_ckpt_want w = want(store, 600001, 0, 0);
  ck_assert_int_eq(ckpt_sender_want(&s, &w), DW_CORRUPT);
  w = want(store, 0, 0, 0);
  w.count = 2;
  ck_assert_int_eq(ckpt_sender_want(&s, &w), DW_CORRUPT);
  w.count = 3;
  w.id = sim_id(5);
  ck_assert_int_eq(ckpt_sender_want(&s, &w), DW_CORRUPT);
  ckpt_sender_free(&s);
}
END_TEST

START_TEST(only_the_next_bytes_are_taken) {
  struct ckpt_manifest m = manifest();
  struct ckpt_receiver r;
  uint64_t have[3] = {CKPT_HELD, 0, 1000}, bad[3] = {0, 1, 0};
  uint8_t data[10] = {0};
  struct msg_ckpt_chunk c = {.file = 2, .offset = 1000, .data = data, .bytes = 10};
  struct hash128 id = sim_id(4), other = sim_id(5);
  ckpt_receiver_init(&r, &m);
  ck_assert_int_eq(ckpt_receiver_chunk(&r, &c), DW_CORRUPT); /* before WANT */
  ck_assert_int_eq(ckpt_receiver_want(&r, bad), DW_INVALID);
  ck_assert_int_eq(ckpt_receiver_want(&r, have), DW_OK);
  ck_assert_int_eq(ckpt_receiver_chunk(&r, &c), DW_CORRUPT); /* the empty file's end comes first */
  ck_assert_int_eq(ckpt_receiver_file_end(&r, &(struct msg_ckpt_file_end){.file = 2}), DW_CORRUPT);
  ck_assert_int_eq(ckpt_receiver_file_end(&r, &(struct msg_ckpt_file_end){.file = 1}), DW_OK);
  ck_assert_int_eq(ckpt_receiver_chunk(&r, &c), DW_OK);
  ck_assert_int_eq(ckpt_receiver_chunk(&r, &c), DW_CORRUPT); /* again */
  c.offset = 1010, c.file = 3;
  ck_assert_int_eq(ckpt_receiver_chunk(&r, &c), DW_CORRUPT);
  c.file = 2, c.bytes = 20000000;
  ck_assert_int_eq(ckpt_receiver_chunk(&r, &c), DW_CORRUPT); /* beyond the file's size */
  ck_assert_int_eq(ckpt_receiver_file_end(&r, &(struct msg_ckpt_file_end){.file = 2}), DW_CORRUPT);
  ck_assert_int_eq(ckpt_receiver_done(&r, &id), DW_CORRUPT);
  c.bytes = 10000000 - 1010;
  ck_assert_int_eq(ckpt_receiver_chunk(&r, &c), DW_OK);
  ck_assert_int_eq(ckpt_receiver_file_end(&r, &(struct msg_ckpt_file_end){.file = 2}), DW_OK);
  ck_assert_int_eq(ckpt_receiver_done(&r, &other), DW_CORRUPT);
  ck_assert_int_eq(ckpt_receiver_done(&r, &id), DW_OK);
  ckpt_receiver_free(&r);
}
END_TEST

int main(void) {
  Suite *s = suite_create("replication_checkpoint_transfer");
  TCase *t = tcase_create("transfer");
  tcase_add_test(t, at_most_a_window_of_chunks_is_unacknowledged);
  tcase_add_loop_test(t, a_resumed_file_is_hashed_whole_and_sent_from_where_it_stopped, 0, 2);
  tcase_add_test(t, a_want_that_does_not_fit_the_manifest_is_refused);
  tcase_add_test(t, only_the_next_bytes_are_taken);
  suite_add_tcase(s, t);
  return check_main(s);
}
