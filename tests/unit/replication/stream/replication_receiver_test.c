/* What does a receiver take from its primary, and what does it do with one that lies, dawdles or babbles? */
#include <check.h>
#include <stdio.h>
#include <string.h>

#include "tests/support/check_main.h"
#include "tests/support/models/scripted_peer.h"

static uint64_t now = 1000 * SIM_MS;
static struct memlog ours; /* the log of the honest side: epoch 3, LSN 1-10 */
static struct buf out;     /* frames of the hostile peer under construction */
static struct msg_sender peer;

static struct receiver *recv_;
static struct wal_packer *packer;
static bool r_connected, r_closed;
static int r_code;
static char r_text[600];
static struct receiver_position r_pos;
static unsigned r_appended, r_truncated;
static int r_truncate_rc;
static bool r_hold_truncate;
static dw_lsn r_commit;
static dw_lsn r_acked;       /* the durable mark of the last ACK that went out */
static uint64_t r_ack_epoch; /* in its header */
static dw_lsn r_acked_first; /* ... before r_commit came */

static struct recv_action r_part;
static unsigned r_parts;

static struct wal_pos r_at; /* of the last HELLO */

static void recv_drive(void);

static void note_hello(void) {
  struct iovec iov[8];
  struct frame_reader in = {0};
  struct frame f;
  struct msg_hello h;
  int n = receiver_output(recv_, iov, 8);
  frame_reader_init(&in, 0xffffffffu);
  in.version = peer.version;
  for (int i = 0; i < n; i++) ck_assert_int_eq(frame_reader_feed(&in, iov[i].iov_base, iov[i].iov_len), DW_OK);
  while (frame_reader_next(&in, &f) == DW_OK) {
    struct msg_ack ack;
    if (f.h.type == MSG_HELLO && msg_get_hello(&f, &h) == DW_OK) r_at = h.at;
    if (f.h.type == MSG_ACK) msg_get_ack(&f, &ack), r_acked = ack.durable, r_ack_epoch = f.h.epoch;
  }
  frame_reader_free(&in);
}

static void recv_setup(void) {
  honest_log(&ours);
  struct receiver_config cfg = {.node_id = 2,
                                .incarnation = sim_id(2),
                                .heartbeat_ms = HB,
                                .peer_timeout_ms = LIMIT,
                                .seed = 5,
                                .primary = "1.2.3.4:5"};
  /* holds epoch 3's first five commits, has applied three */
  r_pos = (struct receiver_position){.has_cluster = true,
                                     .cluster_id = ours.cluster,
                                     .tail = memlog_bound(&ours, 6),
                                     .applied = memlog_bound(&ours, 4),
                                     .durable_lsn = 5,
                                     .commit_lsn = 3};
  ck_assert_int_eq(receiver_create(&cfg, now, &recv_), DW_OK);
  peer = (struct msg_sender){.version = 1, .epoch = 3, .node_id = 1};
  receiver_tick(recv_, now);
  recv_drive();
  ck_assert(r_connected);
}
static void recv_teardown(void) {
  wal_packer_free(packer);
  packer = NULL;
  receiver_destroy(recv_);
  memlog_free(&ours);
  buf_free(&out);
}

static void recv_drive(void) {
  struct recv_action a;
  size_t n;
  while ((n = receiver_output_bytes(recv_)) > 0 || receiver_next(recv_, &a)) {
    if (n) {
      note_hello();
      receiver_drained(recv_, n, now);
      continue;
    }
    switch (a.type) {
    case RECV_CONNECT:
      r_connected = true;
      receiver_connected(recv_, &r_pos, now);
      break;
    case RECV_APPEND: {
      struct block_header *h = &a.append.blocks[a.append.n - 1]->h;
      r_pos.tail = (struct wal_pos){block_last_lsn(h), h->epoch, h->chain};
      r_appended += (unsigned)a.append.n;
      receiver_appended(recv_, DW_OK, &r_pos.tail, NULL, now);
      break;
    }
    case RECV_SYNC: receiver_synced(recv_, DW_OK, r_pos.tail.lsn, NULL, now); break;
    case RECV_COMMIT:
      r_commit = a.commit_lsn;
      r_acked_first = r_acked;
      break;
    case RECV_TRUNCATE:
      r_truncated++;
      if (r_hold_truncate) break;
      receiver_truncated(recv_, r_truncate_rc, &r_pos, &r_pos.applied, NULL, now);
      break;
    case RECV_PART:
      r_parts++;
      r_part = a;
      break; /* the test answers */
    case RECV_CLOSE:
      r_closed = true;
      r_code = a.close.code;
      snprintf(r_text, sizeof r_text, "%s", a.close.text);
      break;
    case RECV_CKPT_BEGIN: {
      uint64_t offsets[4] = {0};
      receiver_ckpt_begun(recv_, DW_OK, offsets, NULL, now);
      break;
    }
    case RECV_ADOPT:
    case RECV_CKPT_WRITE:
    case RECV_CKPT_FILE_END:
    case RECV_CKPT_INSTALL: ck_abort_msg("not expected here"); break;
    default: break;
    }
  }
}

static void recv_say(void) {
  receiver_input(recv_, out.data, out.len, now);
  out.len = 0;
  recv_drive();
}

static struct msg_welcome good_welcome(void) {
  return (struct msg_welcome){.version = 1,
                              .follows = FOLLOWS_STREAM,
                              .role = DW_PRIMARY,
                              .heartbeat_ms = HB,
                              .cluster_id = ours.cluster,
                              .node_id = 1,
                              .incarnation = sim_id(1),
                              .epoch = 3,
                              .commit_lsn = 5,
                              .tail_lsn = 10,
                              .pos = memlog_bound(&ours, 6)};
}
static void say_welcome(const struct msg_welcome *w) {
  struct msg_sender s = peer;
  s.epoch = w->epoch;
  s.node_id = w->node_id;
  msg_put_welcome(&out, &s, w);
  recv_say();
}
static void say_blocks(size_t from, size_t to) {
  uint8_t head[MSG_HEADER_BYTES + MSG_BLOCKS_PREFIX_BYTES];
  size_t bytes = 0;
  for (size_t i = from; i < to; i++) bytes += block_total_bytes(&ours.blocks[i]->h);
  msg_blocks_head(&peer, 10, (uint32_t)(to - from), bytes, head);
  buf_append(&out, head, sizeof head);
  for (size_t i = from; i < to; i++) buf_append(&out, ours.blocks[i]->bytes, block_total_bytes(&ours.blocks[i]->h));
}

static void say_packed(size_t from, size_t to) {
  struct msg_packed m = {.commit_lsn = 10, .count = (uint32_t)(to - from), .chain = memlog_bound(&ours, to).chain};
  struct wal_pos before = memlog_bound(&ours, from);
  struct buf one = {0};
  ck_assert_int_eq(buf_reserve(&one, MSG_HEADER_BYTES + MSG_PACKED_PREFIX_BYTES), DW_OK);
  one.len = MSG_HEADER_BYTES + MSG_PACKED_PREFIX_BYTES;
  ck_assert_int_eq(wal_pack(packer, &before, ours.blocks + from, to - from, &one, &m.plain), DW_OK);
  msg_packed_head(&peer, &m, &one);
  buf_append(&out, one.data, one.len);
  buf_free(&one);
}
static void new_packer(void) {
  wal_packer_free(packer);
  ck_assert_int_eq(wal_packer_create(&packer), DW_OK);
}
/* A welcome in version 2, nothing said yet. */
static struct msg_welcome welcome_to_packs(void) {
  struct msg_welcome w = good_welcome();
  w.version = peer.version = MSG_VERSION_PACKED;
  new_packer();
  return w;
}

#define CLOSED(code, text)                                                                                             \
  do {                                                                                                                 \
    ck_assert(r_closed);                                                                                               \
    ck_assert_int_eq(r_code, code);                                                                                    \
    ck_assert_msg(strstr(r_text, text) != NULL, "%s", r_text);                                                         \
  } while (0)

START_TEST(an_honest_primary_is_followed) {
  struct msg_welcome w = good_welcome();
  say_welcome(&w);
  say_blocks(6, 11);
  recv_say();
  ck_assert(!r_closed);
  ck_assert_uint_eq(r_appended, 5);
  ck_assert_uint_eq(r_commit, 10);
}
END_TEST

START_TEST(a_fetch_passes_a_promise_but_vouches_for_nothing) {
  const struct receiver_config cfg = {
      .node_id = 2, .heartbeat_ms = HB, .peer_timeout_ms = LIMIT, .min_epoch = 9, .min_node = 2, .fetch = true};
  struct msg_welcome w = good_welcome();
  receiver_destroy(recv_);
  ck_assert_int_eq(receiver_create(&cfg, now, &recv_), DW_OK);
  receiver_tick(recv_, now);
  recv_drive();
  say_welcome(&w);
  ck_assert(!receiver_has_all(recv_));
  say_blocks(6, 11);
  recv_say();
  ck_assert(receiver_has_all(recv_));
  ck_assert(r_acked == 10 && r_ack_epoch == 0);
  ck_assert_uint_eq(receiver_probe(recv_, 0, now), 0);
}
END_TEST

START_TEST(packs_and_blocks_follow_each_other) {
  struct msg_welcome w = welcome_to_packs();
  say_welcome(&w);
  say_packed(6, 8);
  say_blocks(8, 9);
  say_packed(9, 11);
  recv_say();
  ck_assert_msg(!r_closed, "%s", r_text);
  ck_assert_uint_eq(r_appended, 5);
  ck_assert_uint_eq(r_commit, 10);
  ck_assert(hash128_eq(&r_pos.tail.chain, &ours.end.chain));
}
END_TEST

/* A primary that does not know better, or does not care. */
START_TEST(blocks_of_a_newer_format_do_not_reach_the_log_and_those_before_them_do) {
  for (unsigned packs = 0; packs < 2; packs++) {
    struct msg_welcome w = packs ? welcome_to_packs() : good_welcome();
    memlog_write(&ours, 3, 1, 100, sim_regional, 99, 0);
    memlog_write(&ours, 3, 1, 100, sim_durable, 98, 0);
    say_welcome(&w);
    if (packs) say_packed(6, 11);
    say_blocks(packs ? 11 : 6, 13);
    recv_say();
    CLOSED(DW_UNSUPPORTED,
           "the log uses format 2 from LSN 11 on, but the follower reads only up to format 1; upgrade the follower");
    ck_assert_uint_eq(r_appended, 5);
    ck_assert_uint_eq(r_pos.tail.lsn, 10);
    recv_teardown();
    r_appended = 0;
    r_closed = false;
    recv_setup();
  }
}
END_TEST

START_TEST(a_checkpoint_of_a_newer_format_is_refused_before_it_comes) {
  struct msg_welcome w = good_welcome();
  struct ckpt_manifest m = {.id = sim_id(9), .pos = memlog_bound(&ours, 8), .format = 2};
  ckpt_manifest_add(&m, "x", 1);
  w.follows = FOLLOWS_BOOTSTRAP;
  w.pos = (struct wal_pos){0};
  say_welcome(&w);
  msg_put_ckpt_manifest(&out, &peer, &m);
  recv_say();
  CLOSED(DW_UNSUPPORTED, "the checkpoint at LSN 7 uses format 2, but the follower reads only up to format 1");
  ckpt_manifest_free(&m);
}
END_TEST

/* They take nothing but the lengths that they know. */
START_TEST(a_primary_of_an_older_version_hears_nothing_new) {
  struct msg_welcome w = good_welcome();
  w.version = peer.version = 2;
  receiver_wall(recv_, SIM_WALL_NS, now);
  say_welcome(&w);
  for (unsigned i = 0; i < 20; i++) {
    struct iovec iov[8];
    now += 50 * SIM_MS;
    if (i == 10) receiver_formats(recv_, &(struct msg_formats){.reads = 2, .holds = 1, .lowest = 1}, now);
    receiver_tick(recv_, now);
    int n = receiver_output(recv_, iov, 8);
    for (int k = 0; k < n; k++) { /* a frame each */
      const uint8_t *p = iov[k].iov_base;
      const unsigned type = get_u16(p + 6), bytes = get_u32(p + 8);
      ck_assert_msg((type == MSG_ACK && bytes == 32) || (type == MSG_PROBE && bytes == 24), "%u of %u bytes", type,
                    bytes);
    }
    recv_drive();
  }
  ck_assert(!r_closed);
}
END_TEST

START_TEST(packs_were_not_agreed_on_in_version_1) {
  struct msg_welcome w = good_welcome();
  new_packer();
  say_welcome(&w);
  say_packed(6, 8);
  recv_say();
  CLOSED(DW_CORRUPT, "unexpected PACKED message");
  ck_assert_uint_eq(r_appended, 0);
}
END_TEST

START_TEST(a_pack_of_another_place_gives_nothing) {
  struct msg_welcome w = welcome_to_packs();
  say_welcome(&w);
  say_packed(7, 9); /* it would fit behind the next block */
  recv_say();
  CLOSED(DW_CORRUPT, "chain hash mismatch");
  ck_assert_uint_eq(r_appended, 0);
}
END_TEST

START_TEST(a_primary_of_an_older_epoch_is_not_followed) {
  struct msg_welcome w = good_welcome();
  w.epoch = 2;
  say_welcome(&w);
  CLOSED(DW_DIVERGED, "a newer primary has replaced");
  ck_assert_int_eq(receiver_state(recv_), DW_PEER_REFUSED);
}
END_TEST

START_TEST(a_primary_of_an_epoch_that_can_not_be_is_not_followed) {
  struct msg_welcome w = good_welcome();
  w.epoch = peer.epoch = 1ull << 63;
  say_welcome(&w);
  CLOSED(DW_INVALID, "which is implausibly far above");
}
END_TEST

START_TEST(a_primary_whose_epoch_goes_back_is_left) {
  struct msg_welcome w = good_welcome();
  w.epoch = peer.epoch = 5;
  say_welcome(&w);
  peer.epoch = 4;
  msg_put_commit(&out, &peer, 7);
  recv_say();
  CLOSED(DW_DIVERGED, "epoch went back from 5 to 4");
}
END_TEST

START_TEST(blocks_from_another_place_than_our_end_are_not_taken) {
  struct msg_welcome w = good_welcome();
  w.pos = memlog_bound(&ours, 5);
  say_welcome(&w);
  CLOSED(DW_CORRUPT, "offers blocks after LSN 4");
}
END_TEST

START_TEST(an_order_to_cut_what_is_applied_is_refused) {
  struct msg_welcome w = good_welcome();
  w.follows = FOLLOWS_TRUNCATE;
  w.pos = memlog_bound(&ours, 3);
  say_welcome(&w);
  CLOSED(DW_DIVERGED, "has already applied LSN 3");
  ck_assert_uint_eq(r_truncated, 0);
}
END_TEST

START_TEST(an_order_to_cut_an_applied_epoch_record_is_refused) {
  struct msg_welcome w = good_welcome();
  w.follows = FOLLOWS_TRUNCATE;
  w.pos = (struct wal_pos){.lsn = 3, .epoch = 2, .chain = sim_id(77)}; /* the LSN that is applied, an epoch before */
  say_welcome(&w);
  CLOSED(DW_DIVERGED, "LSN 3 of epoch 2, but the follower has already applied LSN 3 (epoch 3)");
  ck_assert_uint_eq(r_truncated, 0);
}
END_TEST

/* A primary that lost its newest blocks with its power may write others under their numbers, and wait for acks. */
START_TEST(a_commit_lsn_beyond_our_log_is_not_passed_on_before_its_blocks_are_here) {
  struct msg_welcome w = good_welcome();
  w.commit_lsn = 10;
  say_welcome(&w);
  ck_assert_uint_eq(r_commit, 5);
  say_blocks(6, 8);
  recv_say();
  ck_assert_uint_eq(r_commit, 7);
  say_blocks(8, 11);
  recv_say();
  ck_assert_uint_eq(r_commit, 10);
}
END_TEST

/* One commit that a writer waits for, and commit_lsn as the primary knows it then. */
static void say_awaited(struct block_need need, dw_lsn commit_lsn) {
  uint8_t head[MSG_HEADER_BYTES + MSG_BLOCKS_PREFIX_BYTES];
  memlog_write(&ours, 3, 1, 60, need, ours.n, commit_lsn);
  const struct wal_block *b = ours.blocks[ours.n - 1];
  msg_blocks_head(&peer, commit_lsn, 1, block_total_bytes(&b->h), head);
  buf_append(&out, head, sizeof head);
  buf_append(&out, b->bytes, block_total_bytes(&b->h));
  recv_say();
}

START_TEST(while_writers_wait_for_acks_the_applier_is_told_behind_them_and_once_for_many) {
  struct msg_welcome w = good_welcome();
  say_welcome(&w);
  say_blocks(6, 11);
  recv_say();
  ck_assert_uint_eq(r_commit, 10);
  say_awaited(sim_durable, 10);
  ck_assert_uint_eq(r_acked, 11);
  say_awaited(sim_durable, 11);
  say_awaited(sim_durable, 12);
  ck_assert_uint_eq(r_acked, 13);
  ck_assert_uint_eq(r_commit, 10);
  ck_assert_uint_le(receiver_next_tick(recv_), now + RECV_COMMIT_NS);
  now += RECV_COMMIT_NS;
  receiver_tick(recv_, now);
  recv_drive();
  ck_assert_uint_eq(r_commit, 12);
  msg_put_commit(&out, &peer, 13); /* nothing follows: at once */
  recv_say();
  ck_assert_uint_eq(r_commit, 13);
}
END_TEST

START_TEST(a_commit_that_was_to_be_told_later_is_told_when_the_stream_ends) {
  struct msg_welcome w = good_welcome();
  say_welcome(&w);
  say_blocks(6, 11);
  recv_say();
  say_awaited(sim_durable, 10);
  say_awaited(sim_durable, 11);
  ck_assert_uint_eq(r_commit, 10);
  receiver_eof(recv_, "gone", now);
  recv_drive();
  ck_assert(r_closed);
  ck_assert_uint_eq(r_commit, 11);
}
END_TEST

START_TEST(who_waits_for_the_applier_does_not_wait_for_more_commits) {
  struct msg_welcome w = good_welcome();
  say_welcome(&w);
  say_blocks(6, 11);
  recv_say();
  say_awaited(sim_durable, 10);
  say_awaited(sim_applied, 11); /* a writer, until it has applied LSN 12 */
  ck_assert_uint_eq(r_commit, 11);
  ck_assert_uint_eq(r_acked_first, 12);
  receiver_applied(recv_, 12, now);
  recv_drive();
  say_awaited(sim_durable, 12);
  ck_assert_uint_eq(r_commit, 11);
  struct msg_probe_answer m = {.id = receiver_probe(recv_, 0, now), .commit_lsn = 12}; /* a reader */
  ck_assert_uint_ne(m.id, 0);
  msg_put_probe_answer(&out, &peer, &m);
  recv_say();
  ck_assert_uint_eq(r_commit, 12);
}
END_TEST

/* An epoch record uses no LSN: the boundary before it has the same LSN as the one behind it. */
START_TEST(a_cut_just_behind_an_applied_epoch_record_is_carried_out_and_none_before_it) {
  struct msg_welcome w = good_welcome();
  w.follows = FOLLOWS_TRUNCATE;
  w.pos = r_pos.tail = memlog_bound(&ours, 5);
  r_pos.applied = memlog_bound(&ours, 1); /* just behind it */
  say_welcome(&w);
  ck_assert_uint_eq(r_truncated, 1);
  w.pos = memlog_bound(&ours, 0);
  ck_assert_uint_eq(w.pos.lsn, r_pos.applied.lsn);
  say_welcome(&w);
  CLOSED(DW_DIVERGED, "has already applied");
  ck_assert_uint_eq(r_truncated, 1);
}
END_TEST

START_TEST(a_checkpoint_older_than_what_is_applied_is_refused) {
  struct msg_welcome w = good_welcome();
  struct ckpt_manifest m = {.id = sim_id(9), .pos = memlog_bound(&ours, 3)};
  ckpt_manifest_add(&m, "x", 1);
  w.follows = FOLLOWS_BOOTSTRAP;
  w.pos = (struct wal_pos){0};
  say_welcome(&w);
  msg_put_ckpt_manifest(&out, &peer, &m);
  recv_say();
  CLOSED(DW_DIVERGED, "checkpoint is at LSN 2, but the follower has already applied LSN 3");
  ckpt_manifest_free(&m);
}
END_TEST

START_TEST(a_parting_before_what_is_applied_is_refused_without_leave) {
  struct msg_welcome w = good_welcome();
  w.follows = FOLLOWS_BOOTSTRAP;
  w.pos = memlog_bound(&ours, 3); /* LSN 2; LSN 3 is applied */
  say_welcome(&w);
  CLOSED(DW_DIVERGED, "the logs diverge after LSN 2, but the follower has already applied LSN 3");
  ck_assert_uint_eq(r_parts, 0);
}
END_TEST

/* Nothing of the checkpoint is looked at before what it replaces has been kept. */
START_TEST(what_lies_beyond_a_parting_is_kept_before_a_checkpoint_is_taken) {
  struct msg_welcome w = good_welcome();
  struct ckpt_manifest m = {.id = sim_id(9), .pos = memlog_bound(&ours, 8)};
  ckpt_manifest_add(&m, "x", 1);
  w.follows = FOLLOWS_BOOTSTRAP;
  w.pos = memlog_bound(&ours, 5);
  say_welcome(&w);
  ck_assert_uint_eq(r_parts, 1);
  ck_assert_uint_eq(r_part.part.pos.lsn, 4);
  ck_assert_uint_eq(r_part.part.peer_id, 1);
  ck_assert(!r_part.part.rejoin);
  msg_put_ckpt_manifest(&out, &peer, &m);
  recv_say();
  ck_assert_int_ne(receiver_state(recv_), DW_PEER_BOOTSTRAPPING);
  receiver_parted(recv_, DW_NO_SPACE, NULL, "the disk is full", now);
  recv_drive();
  CLOSED(DW_CLOSED, "saving the follower's diverged commits failed: the disk is full");
  ckpt_manifest_free(&m);
}
END_TEST

static void redial(void) {
  r_closed = false;
  receiver_tick(recv_, now += LIMIT * 1000000ull);
  recv_drive();
}

/* Kept from a boundary that is not common, what lies before it would be lost. */
START_TEST(a_parting_that_is_none_of_ours_is_sought_further_back_on_the_next_connection) {
  struct msg_welcome w = good_welcome();
  struct wal_pos older = memlog_bound(&ours, 5), oldest = memlog_bound(&ours, 4);
  w.follows = FOLLOWS_BOOTSTRAP;
  w.pos = (struct wal_pos){5, 2, {{9}}};
  say_welcome(&w);
  ck_assert(hash128_eq(&r_at.chain, &r_pos.tail.chain));
  receiver_parted(recv_, DW_NOT_FOUND, &older, NULL, now);
  recv_drive();
  CLOSED(DW_STALE, "the logs diverge before LSN 5 of epoch 2");
  redial();
  ck_assert(hash128_eq(&r_at.chain, &older.chain));
  say_welcome(&w);
  ck_assert_uint_eq(r_parts, 2);
  receiver_parted(recv_, DW_NOT_FOUND, &oldest, NULL, now);
  recv_drive();
  redial();
  ck_assert(hash128_eq(&r_at.chain, &oldest.chain));
  w.epoch++; /* what was found is not about this one */
  say_welcome(&w);
  CLOSED(DW_STALE, "restarting the search");
  redial();
  ck_assert(hash128_eq(&r_at.chain, &r_pos.tail.chain));
}
END_TEST

START_TEST(a_second_manifest_in_one_transfer_is_refused) {
  struct msg_welcome w = good_welcome();
  struct ckpt_manifest m = {.id = sim_id(9), .pos = memlog_bound(&ours, 8)};
  ckpt_manifest_add(&m, "x", 1);
  w.follows = FOLLOWS_BOOTSTRAP;
  w.pos = (struct wal_pos){0};
  say_welcome(&w);
  msg_put_ckpt_manifest(&out, &peer, &m);
  recv_say();
  ck_assert(!r_closed);
  msg_put_ckpt_manifest(&out, &peer, &m);
  recv_say();
  CLOSED(DW_CORRUPT, "a second CKPT_MANIFEST");
  ckpt_manifest_free(&m);
}
END_TEST

START_TEST(bytes_behind_the_last_block_of_a_frame_are_not_overlooked) {
  struct msg_welcome w = good_welcome();
  say_welcome(&w);
  uint8_t head[MSG_HEADER_BYTES + MSG_BLOCKS_PREFIX_BYTES];
  size_t one = block_total_bytes(&ours.blocks[6]->h), two = block_total_bytes(&ours.blocks[7]->h);
  msg_blocks_head(&peer, 10, 1, one + two, head); /* says one, carries two */
  buf_append(&out, head, sizeof head);
  buf_append(&out, ours.blocks[6]->bytes, one);
  buf_append(&out, ours.blocks[7]->bytes, two);
  recv_say();
  CLOSED(DW_CORRUPT, "extra bytes after the last block");
}
END_TEST

START_TEST(orders_to_cut_without_end_are_not_followed_without_end) {
  r_truncate_rc = DW_NOT_FOUND;
  struct msg_welcome w = good_welcome();
  w.follows = FOLLOWS_TRUNCATE;
  w.pos = memlog_bound(&ours, 5);
  for (int i = 0; i < 40 && !r_closed; i++) say_welcome(&w);
  CLOSED(DW_DIVERGED, "no common position");
  ck_assert_uint_le(r_truncated, 16);
}
END_TEST

START_TEST(an_answer_that_comes_after_the_connection_ended_says_no_hello) {
  r_hold_truncate = true;
  struct msg_welcome w = good_welcome();
  w.follows = FOLLOWS_TRUNCATE;
  w.pos = memlog_bound(&ours, 5);
  say_welcome(&w);
  ck_assert_uint_eq(r_truncated, 1);
  receiver_eof(recv_, "gone", now);
  recv_drive();
  ck_assert(r_closed);
  r_connected = false;
  now += 3000 * SIM_MS;
  receiver_tick(recv_, now);
  recv_drive();
  ck_assert(!r_connected);
  receiver_truncated(recv_, DW_OK, &r_pos, NULL, NULL, now);
  ck_assert_int_eq(receiver_state(recv_), DW_PEER_CONNECTING); /* dials; had it said HELLO there would be output */
  ck_assert_uint_eq(receiver_output_bytes(recv_), 0);
  recv_drive();
  ck_assert(r_connected);
}
END_TEST

START_TEST(blocks_that_do_not_continue_the_log_are_not_appended) {
  struct msg_welcome w = good_welcome();
  say_welcome(&w);
  say_blocks(7, 8); /* one was skipped */
  recv_say();
  CLOSED(DW_CORRUPT, "out-of-order block: LSN 7 after LSN 5");
  ck_assert_uint_eq(r_appended, 0);
}
END_TEST

START_TEST(a_block_with_the_right_lsn_and_the_wrong_chain_is_not_appended) {
  struct msg_welcome w = good_welcome();
  say_welcome(&w);
  memlog_truncate(&ours, 6);
  ours.end.chain = sim_id(666);
  memlog_write(&ours, 3, 1, 100, sim_durable, 1, 0);
  say_blocks(6, 7);
  recv_say();
  CLOSED(DW_CORRUPT, "does not continue the follower's log: the chain hash");
  ck_assert_uint_eq(r_appended, 0);
}
END_TEST

START_TEST(a_block_of_an_older_epoch_is_not_appended) {
  struct msg_welcome w = good_welcome();
  say_welcome(&w);
  memlog_truncate(&ours, 6);
  memlog_write(&ours, 2, 1, 100, sim_durable, 1, 0);
  say_blocks(6, 7);
  recv_say();
  CLOSED(DW_DIVERGED, "a block of epoch 2 after epoch 3");
}
END_TEST

START_TEST(an_answer_to_no_probe_ends_the_connection) {
  struct msg_welcome w = good_welcome();
  say_welcome(&w);
  msg_put_probe_answer(&out, &peer, &(struct msg_probe_answer){.id = 4711, .commit_lsn = 0});
  recv_say();
  CLOSED(DW_CORRUPT, "probe 4711, which was never sent");
}
END_TEST

START_TEST(a_due_ack_that_can_not_go_out_does_not_ask_for_ticks) {
  struct msg_welcome w = good_welcome();
  struct recv_action a;
  say_welcome(&w);
  while (receiver_output_bytes(recv_) < 5000) ck_assert_uint_ne(receiver_probe(recv_, 0, now), 0);
  receiver_applied(recv_, 4, now);
  for (int i = 0; i < 10; i++) { /* nothing is drained; each tick that it asks for lies ahead */
    uint64_t next = receiver_next_tick(recv_);
    ck_assert_uint_gt(next, now);
    now = next;
    receiver_tick(recv_, now);
    while (receiver_next(recv_, &a)) ck_assert_int_ne(a.type, RECV_CONNECT);
  }
}
END_TEST

START_TEST(blocks_before_welcome_are_out_of_place) {
  say_blocks(6, 7);
  recv_say();
  CLOSED(DW_CORRUPT, "unexpected BLOCKS message");
}
END_TEST

START_TEST(who_begins_with_no_frame_is_taken_for_another_port) {
  static const char redis[] = "-ERR unknown command 'WQM1', with args beginning with: \r\n";
  receiver_input(recv_, redis, sizeof redis - 1, now);
  recv_drive();
  now += 10 * LIMIT * 1000000ull;
  receiver_tick(recv_, now);
  recv_drive();
  ck_assert(r_closed);
  ck_assert_int_eq(r_code, DW_CORRUPT);
  ck_assert_msg(strstr(r_text, "does not speak the dabbawal replication protocol") &&
                    strstr(r_text, "check that the address is a node's --listen port"),
                "%s", r_text);
}
END_TEST

START_TEST(a_primary_with_our_own_node_id_is_refused) {
  struct msg_welcome w = good_welcome();
  w.node_id = 2;
  say_welcome(&w);
  CLOSED(DW_LOCKED, "same node id 2");
}
END_TEST

START_TEST(every_flipped_byte_from_a_primary_ends_the_connection_with_nothing_false_appended) {
  struct buf stream = {0};
  struct msg_welcome w = welcome_to_packs();
  msg_put_welcome(&stream, &peer, &w);
  out.len = 0;
  say_blocks(6, 8);
  say_packed(8, 9);
  buf_append(&stream, out.data, out.len);
  out.len = 0;
  msg_put_commit(&stream, &peer, 8);
  msg_put_probe_answer(&stream, &peer, &(struct msg_probe_answer){.id = 1, .commit_lsn = 8});
  msg_put_heartbeat(&stream, &peer, &(struct msg_heartbeat){.commit_lsn = 8, .tail_lsn = 8});
  struct receiver_position before = r_pos;
  for (size_t i = 0; i < stream.len; i++) {
    receiver_destroy(recv_);
    memlog_free(&ours);
    r_closed = r_connected = false;
    recv_setup();
    r_pos = before;
    buf_append(&out, stream.data, stream.len);
    out.data[i] ^= 0x40;
    recv_say();
    ck_assert_msg(r_closed, "byte %zu", i);
    size_t at;
    ck_assert_int_eq(memlog_index(&ours, &r_pos.tail, &at), DW_OK); /* a boundary of the true history */
  }
  buf_free(&stream);
}
END_TEST

START_TEST(well_formed_nonsense_does_not_break_a_receiver) {
  uint64_t rng = NONSENSE_SEED;
  for (int i = 0; i < 30000; i++) {
    rng = nonsense_next(rng);
    if (i & 1) continue; /* a shipper's: replication_shipper_test.c */
    put_nonsense(&out, &peer, rng);
    peer.node_id = 1;
    struct buf b = {0};
    struct msg_welcome w = good_welcome();
    msg_put_welcome(&b, &peer, &w);
    receiver_input(recv_, b.data, b.len, now);
    buf_free(&b);
    recv_drive();
    recv_say();
    now += 20000 * SIM_MS;
    receiver_tick(recv_, now);
    recv_drive();
    receiver_tick(recv_, now);
    recv_drive();
  }
}
END_TEST

int main(void) {
  Suite *s = suite_create("receiver");
  TCase *t = tcase_create("receiver");
  tcase_set_timeout(t, 60);
  tcase_add_checked_fixture(t, recv_setup, recv_teardown);
  tcase_add_test(t, an_honest_primary_is_followed);
  tcase_add_test(t, a_fetch_passes_a_promise_but_vouches_for_nothing);
  tcase_add_test(t, packs_and_blocks_follow_each_other);
  tcase_add_test(t, packs_were_not_agreed_on_in_version_1);
  tcase_add_test(t, blocks_of_a_newer_format_do_not_reach_the_log_and_those_before_them_do);
  tcase_add_test(t, a_checkpoint_of_a_newer_format_is_refused_before_it_comes);
  tcase_add_test(t, a_primary_of_an_older_version_hears_nothing_new);
  tcase_add_test(t, a_pack_of_another_place_gives_nothing);
  tcase_add_test(t, a_primary_of_an_older_epoch_is_not_followed);
  tcase_add_test(t, a_primary_of_an_epoch_that_can_not_be_is_not_followed);
  tcase_add_test(t, a_primary_whose_epoch_goes_back_is_left);
  tcase_add_test(t, blocks_from_another_place_than_our_end_are_not_taken);
  tcase_add_test(t, an_order_to_cut_what_is_applied_is_refused);
  tcase_add_test(t, an_order_to_cut_an_applied_epoch_record_is_refused);
  tcase_add_test(t, a_commit_lsn_beyond_our_log_is_not_passed_on_before_its_blocks_are_here);
  tcase_add_test(t, while_writers_wait_for_acks_the_applier_is_told_behind_them_and_once_for_many);
  tcase_add_test(t, a_commit_that_was_to_be_told_later_is_told_when_the_stream_ends);
  tcase_add_test(t, who_waits_for_the_applier_does_not_wait_for_more_commits);
  tcase_add_test(t, a_cut_just_behind_an_applied_epoch_record_is_carried_out_and_none_before_it);
  tcase_add_test(t, a_checkpoint_older_than_what_is_applied_is_refused);
  tcase_add_test(t, a_parting_before_what_is_applied_is_refused_without_leave);
  tcase_add_test(t, what_lies_beyond_a_parting_is_kept_before_a_checkpoint_is_taken);
  tcase_add_test(t, a_parting_that_is_none_of_ours_is_sought_further_back_on_the_next_connection);
  tcase_add_test(t, a_second_manifest_in_one_transfer_is_refused);
  tcase_add_test(t, bytes_behind_the_last_block_of_a_frame_are_not_overlooked);
  tcase_add_test(t, orders_to_cut_without_end_are_not_followed_without_end);
  tcase_add_test(t, an_answer_that_comes_after_the_connection_ended_says_no_hello);
  tcase_add_test(t, blocks_that_do_not_continue_the_log_are_not_appended);
  tcase_add_test(t, a_block_with_the_right_lsn_and_the_wrong_chain_is_not_appended);
  tcase_add_test(t, a_block_of_an_older_epoch_is_not_appended);
  tcase_add_test(t, an_answer_to_no_probe_ends_the_connection);
  tcase_add_test(t, a_due_ack_that_can_not_go_out_does_not_ask_for_ticks);
  tcase_add_test(t, blocks_before_welcome_are_out_of_place);
  tcase_add_test(t, who_begins_with_no_frame_is_taken_for_another_port);
  tcase_add_test(t, a_primary_with_our_own_node_id_is_refused);
  tcase_add_test(t, every_flipped_byte_from_a_primary_ends_the_connection_with_nothing_false_appended);
  tcase_add_test(t, well_formed_nonsense_does_not_break_a_receiver);
  suite_add_tcase(s, t);
  return check_main(s);
}
