/* What does a shipper say to its follower, and what does it do with one that lies, dawdles or babbles? */
#include <check.h>
#include <stdio.h>
#include <string.h>

#include "tests/support/check_main.h"
#include "tests/support/models/scripted_peer.h"

static uint64_t now = 1000 * SIM_MS;
static struct memlog ours; /* the log of the honest side: epoch 3, LSN 1-10 */
static struct buf out;     /* frames of the hostile peer under construction */
static struct msg_sender peer;

static struct shipper *ship;
static char closed[600];
static int close_code;
static bool did_close;
static struct msg_ack marks;
static unsigned probes_taken, truncates_left, reads;
static size_t max_read = 64;
static bool answer_probes, bootstrap;
static const struct msg_clock clock_ = {1, SIM_WALL_NS, 0};
static uint64_t heard_epoch, heard_node;
static uint64_t chunks;

static void ship_setup(void) {
  honest_log(&ours);
  struct shipper_config cfg = {.node_id = 1,
                               .cluster_id = ours.cluster,
                               .incarnation = sim_id(1),
                               .role = DW_PRIMARY,
                               .heartbeat_ms = HB,
                               .peer_timeout_ms = LIMIT,
                               .peer = "1.2.3.4:5"};
  ck_assert_int_eq(shipper_create(&cfg, &ours.end, 10, now, &ship), DW_OK);
  peer = (struct msg_sender){.version = 1, .epoch = 3, .node_id = 2};
  answer_probes = true;
}
static void ship_teardown(void) {
  shipper_destroy(ship);
  memlog_free(&ours);
  buf_free(&out);
}

static void ship_read(void) {
  struct wal_block *blocks[64];
  size_t n = 0, i = 0;
  struct wal_pos sent = shipper_sent(ship);
  ck_assert_int_eq(memlog_index(&ours, &sent, &i), DW_OK);
  while (i < ours.n && n < max_read) blocks[n++] = wal_block_ref(ours.blocks[i++]);
  reads++;
  shipper_blocks(ship, DW_OK, blocks, n, i == ours.n, true, NULL, now);
}

static void ship_locate(void) {
  struct position_decision d = {.kind = POSITION_STREAM, .pos = wal_genesis(&ours.cluster)};
  if (truncates_left) d.kind = POSITION_TRUNCATE, truncates_left--;
  if (bootstrap) d.kind = POSITION_BOOTSTRAP;
  shipper_located(ship, DW_OK, &d, NULL, now);
}

static uint64_t checkpoint_bytes = 100;

static void ship_checkpoint(void) {
  struct ckpt_manifest m = {.id = sim_id(50), .pos = ours.end};
  ckpt_manifest_add(&m, "f", checkpoint_bytes);
  shipper_checkpoint(ship, DW_OK, &m, NULL, now);
}

static void ship_drive(void) {
  struct ship_action a;
  uint8_t zeros[MSG_CHUNK_BYTES] = {0};
  while (shipper_next(ship, &a)) {
    switch (a.type) {
    case SHIP_LOCATE: ship_locate(); break;
    case SHIP_READ_LOG: ship_read(); break;
    case SHIP_MAKE_CHECKPOINT: ship_checkpoint(); break;
    case SHIP_READ_CHUNK: chunks++, shipper_chunk(ship, DW_OK, zeros, NULL, now); break;
    case SHIP_PROBE:
      probes_taken++;
      if (answer_probes) shipper_probe_answer(ship, &a.probe, 10, &clock_, now);
      break;
    case SHIP_MARKS: marks = a.marks; break;
    case SHIP_FENCE_HEARD: heard_epoch = a.heard.epoch, heard_node = a.heard.node_id; break;
    case SHIP_CLOSE:
      did_close = true;
      close_code = a.close.code;
      snprintf(closed, sizeof closed, "%s", a.close.text);
      break;
    default: break;
    }
  }
}

static void ship_drain(void) {
  size_t n = shipper_output_bytes(ship);
  if (n) shipper_drained(ship, n, now);
  ship_drive();
}

/* Sends what is in `out`. */
static void ship_say(void) {
  shipper_input(ship, out.data, out.len, now);
  out.len = 0;
  ship_drive();
  ship_drain();
}

static void ship_pass(uint64_t ms_) {
  for (uint64_t t = 0; t < ms_; t += 50) {
    now += 50 * SIM_MS;
    shipper_tick(ship, now);
    ship_drive();
    ship_drain();
  }
}

static struct msg_hello good_hello(void) {
  struct wal_pos g = wal_genesis(&ours.cluster);
  return (struct msg_hello){.version_min = 1,
                            .version_max = 1,
                            .role = DW_FOLLOWER,
                            .heartbeat_ms = HB,
                            .cluster_id = ours.cluster,
                            .node_id = 2,
                            .incarnation = sim_id(2),
                            .tail = g,
                            .applied = g,
                            .at = g};
}
static void say_hello(void) {
  struct msg_hello h = good_hello();
  msg_put_hello(&out, &peer, &h);
  ship_say();
}

/* The text of the REFUSE at the end of the shipper's output. */
static struct msg_refuse refusal(void) {
  struct iovec iov[64];
  struct frame_reader r;
  struct frame f;
  struct msg_refuse m = {0};
  frame_reader_init(&r, 0xffffffffu);
  r.version = 1;
  int n = shipper_output(ship, iov, 64);
  for (int i = 0; i < n; i++) frame_reader_feed(&r, iov[i].iov_base, iov[i].iov_len);
  while (frame_reader_next(&r, &f) == DW_OK)
    if (f.h.type == MSG_REFUSE) ck_assert_int_eq(msg_get_refuse(&f, &m), DW_OK);
  frame_reader_free(&r);
  return m;
}

START_TEST(garbage_gets_no_answer_and_a_closed_connection) {
  shipper_input(ship, "*1\r\n$4\r\nPING\r\n                                              ", 60, now);
  ck_assert_uint_eq(shipper_output_bytes(ship), 0);
  ship_drive();
  ck_assert(did_close);
  ck_assert_ptr_nonnull(strstr(closed, "does not speak the dabbawal replication protocol"));
}
END_TEST

START_TEST(a_hello_that_trickles_is_not_waited_for_for_ever) {
  struct msg_hello h = good_hello();
  msg_put_hello(&out, &peer, &h);
  for (size_t i = 0; i < 49; i++) {
    ck_assert(!did_close);
    shipper_input(ship, out.data + i, 1, now);
    ship_pass(100);
  }
  ship_pass(200);
  ck_assert(did_close);
  ck_assert_ptr_nonnull(strstr(closed, "no handshake (HELLO) within 5000 ms"));
}
END_TEST

START_TEST(a_refused_follower_is_told_why_before_the_connection_closes) {
  struct msg_hello h = good_hello();
  h.version_min = h.version_max = 9;
  msg_put_hello(&out, &peer, &h);
  shipper_input(ship, out.data, out.len, now);
  ship_drive();
  struct msg_refuse m = refusal();
  ck_assert_int_eq(m.code, DW_UNSUPPORTED);
  ck_assert_str_eq(
      m.text,
      "no common protocol version: the connecting node supports 9 to 9, and the listening node supports 1 to 3");
  ck_assert(!did_close);
  ship_drain();
  ck_assert(did_close);
}
END_TEST

START_TEST(a_refusal_nobody_reads_does_not_hold_the_connection) {
  struct msg_hello h = good_hello();
  h.role = DW_PRIMARY;
  msg_put_hello(&out, &peer, &h);
  shipper_input(ship, out.data, out.len, now);
  ship_drive();
  ck_assert_ptr_nonnull(strstr(refusal().text, "is a primary and cannot follow"));
  now += 1100 * SIM_MS;
  shipper_tick(ship, now);
  ship_drive();
  ck_assert(did_close);
}
END_TEST

START_TEST(acks_count_up_to_what_was_sent_and_never_fall) {
  say_hello();
  msg_put_ack(&out, &peer, &(struct msg_ack){UINT64_MAX, 1000, 7, 0});
  ship_say();
  ck_assert_uint_eq(marks.received, 10);
  ck_assert_uint_eq(marks.durable, 10);
  ck_assert_uint_eq(marks.applied, 7);
  msg_put_ack(&out, &peer, &(struct msg_ack){1, 1, 1, 77});
  ship_say();
  ck_assert_uint_eq(marks.received, 10);
  ck_assert_uint_eq(marks.applied, 7);
  ck_assert_uint_eq(marks.staleness_ms, 77);
  ck_assert(!did_close);
}
END_TEST

START_TEST(frames_of_another_node_or_epoch_end_the_connection) {
  say_hello();
  peer.node_id = 3;
  msg_put_heartbeat(&out, &peer, &(struct msg_heartbeat){0});
  ship_say();
  ck_assert(did_close);
  ck_assert_ptr_nonnull(strstr(closed, "a frame from node 3 on the connection of node 2"));
}
END_TEST

START_TEST(a_follower_of_a_newer_epoch_unmasks_an_old_primary) {
  say_hello();
  peer.epoch = 4;
  msg_put_ack(&out, &peer, &(struct msg_ack){0});
  ship_say();
  ck_assert_int_eq(close_code, DW_DIVERGED);
  ck_assert_ptr_nonnull(strstr(closed, "at epoch 4, but the upstream node is only at epoch 3"));
}
END_TEST

/* "I have promised epoch 9 to node 5" */
static void say_fenced(void) {
  struct msg_refuse m = {.code = DW_FENCED, .lsn = 5, .text = "epoch 9 was promised to node 5"};
  peer.epoch = 9;
  msg_put_refuse(&out, &peer, &m);
  ship_say();
}

START_TEST(a_follower_that_has_promised_a_newer_epoch_is_heard) {
  say_hello();
  say_fenced();
  ck_assert(did_close);
  ck_assert_uint_eq(heard_epoch, 9);
  ck_assert_uint_eq(heard_node, 5);
}
END_TEST

START_TEST(a_new_follower_that_came_into_the_cluster_here_is_heard) {
  struct msg_hello h = good_hello();
  struct wal_pos none = {0};
  memset(&h.cluster_id, 0, sizeof h.cluster_id);
  h.tail = h.applied = h.at = none;
  msg_put_hello(&out, &peer, &h);
  ship_say();
  ck_assert(!did_close);
  say_fenced();
  ck_assert_uint_eq(heard_epoch, 9);
}
END_TEST

START_TEST(a_stranger_that_has_not_said_whose_it_is_fences_nobody) {
  say_fenced();
  ck_assert(did_close);
  ck_assert_uint_eq(heard_epoch, 0);
}
END_TEST

START_TEST(messages_out_of_place_end_the_connection) {
  say_hello();
  msg_put_ckpt_ack(&out, &peer, &(struct msg_ckpt_ack){1});
  ship_say();
  ck_assert(did_close);
  ck_assert_ptr_nonnull(strstr(closed, "unexpected CKPT_ACK message"));
}
END_TEST

START_TEST(a_flood_of_probes_waits_in_the_socket_not_in_memory) {
  say_hello();
  for (uint64_t i = 0; i < 100000 && shipper_wants_input(ship); i++) {
    msg_put_probe(&out, &peer, &(struct msg_probe){.id = i, .mono_ns = i});
    shipper_input(ship, out.data, out.len, now);
    out.len = 0;
    if (i % 50 == 0) ship_drive(); /* answers pile up: nothing is drained */
  }
  ck_assert(!shipper_wants_input(ship));
  ck_assert_uint_le(shipper_output_bytes(ship), 1048576 + 65536 + 64 * 100);
  ship_drain();
  ck_assert(shipper_wants_input(ship));
}
END_TEST

START_TEST(a_probe_that_runs_in_a_circle_is_not_answered) {
  say_hello();
  probes_taken = 0;
  msg_put_probe(&out, &peer, &(struct msg_probe){.id = 1, .mono_ns = 1, .hops = MSG_MAX_HOPS - 1});
  msg_put_probe(&out, &peer, &(struct msg_probe){.id = 2, .mono_ns = 1, .hops = MSG_MAX_HOPS});
  msg_put_probe(&out, &peer, &(struct msg_probe){.id = 3, .mono_ns = 1, .hops = 255});
  ship_say();
  ck_assert_uint_eq(probes_taken, 1);
}
END_TEST

START_TEST(a_follower_that_never_finds_its_place_is_refused_after_bounded_rounds) {
  truncates_left = 1000;
  for (int i = 0; i < 40 && !did_close; i++) say_hello();
  ck_assert(did_close);
  ck_assert_int_eq(close_code, DW_DIVERGED);
  ck_assert_uint_eq(truncates_left, 1000 - 16);
}
END_TEST

START_TEST(another_node_can_not_take_over_a_connection) {
  truncates_left = 1;
  say_hello();
  struct msg_hello h = good_hello();
  h.incarnation = sim_id(3);
  msg_put_hello(&out, &peer, &h);
  ship_say();
  ck_assert(did_close);
  ck_assert_ptr_nonnull(strstr(closed, "HELLO from a different node"));
}
END_TEST

/* _i: of a large checkpoint the follower may have much already, and looks for it before it asks for anything. */
START_TEST(a_bootstrap_that_does_not_move_ends_although_its_peer_lives) {
  const int looks = _i ? 64 * 1000 / (int)HB : 0;
  checkpoint_bytes = _i ? 1u << 30 : 100;
  bootstrap = true;
  say_hello();
  int beats = 0;
  while (!did_close && beats < 1000) {
    msg_put_heartbeat(&out, &peer, &(struct msg_heartbeat){0});
    ship_say();
    ship_pass(HB);
    beats++;
  }
  ck_assert(did_close);
  ck_assert_ptr_nonnull(strstr(closed, "the checkpoint transfer has made no progress"));
  ck_assert_int_ge(beats, looks + 119);
  ck_assert_int_le(beats, looks + 122);
}
END_TEST

/* _i: the follower needs a checkpoint instead of the log. */
START_TEST(a_follower_that_waits_for_the_rate_limit_gets_heartbeats_and_no_timeout) {
  static struct rate_limit limit;
  const struct hash128 id = sim_id(50);
  rate_limit_set(&limit, 10, now);
  shipper_limit(ship, &limit);
  max_read = 1;
  checkpoint_bytes = 1u << 20;
  bootstrap = _i;
  say_hello();
  if (bootstrap) msg_put_ckpt_want(&out, &peer, &id, (const uint64_t[]){0}, 1);
  ship_say();
  const uint64_t first = limit.charged_bytes;
  ck_assert(first > 0 && first < 2 * RATE_MIN_ALLOWANCE);
  for (uint64_t beats = 0; beats < (first - 1) * 100 / HB; beats++) { /* until the first message is paid for */
    const uint64_t sent = shipper_sent_bytes(ship);
    msg_put_heartbeat(&out, &peer, &(struct msg_heartbeat){0});
    ship_say();
    ship_pass(HB);
    ck_assert_msg(!did_close, "%s", closed);
    ck_assert_uint_gt(shipper_sent_bytes(ship), sent);
    ck_assert_uint_gt(shipper_next_tick(ship), now);
  }
  ck_assert(reads + chunks == 1 && shipper_is_limited(ship));
  ck_assert_int_eq(shipper_state(ship), bootstrap ? DW_PEER_BOOTSTRAPPING : DW_PEER_CATCHING_UP);

  rate_limit_set(&limit, 1u << 20, now);
  ck_assert_uint_le(shipper_next_tick(ship), now);
  ship_drive();
  ck_assert_uint_gt(reads + chunks, 1);
  ck_assert(shipper_caught_up(ship) == !bootstrap && shipper_is_limited(ship) == bootstrap);
}
END_TEST

START_TEST(a_checkpoint_is_not_dropped_for_a_lie) {
  bootstrap = true;
  say_hello();
  struct hash128 id = sim_id(50);
  uint64_t offsets[1] = {0};
  msg_put_ckpt_installed(&out, &peer, &id);
  ship_say();
  ck_assert(did_close);
  ck_assert_ptr_nonnull(strstr(closed, "not sent"));
  (void)offsets;
}
END_TEST

/* It could arrive when the follower has installed the checkpoint and said HELLO again, which takes no MEMBERS. */
START_TEST(members_are_not_told_behind_the_end_of_a_checkpoint) {
  static const struct msg_members members = {.count = 1, .member = {{.node_id = 1, .role = DW_PRIMARY}}};
  struct msg_hello h = good_hello();
  const struct hash128 id = sim_id(50);
  checkpoint_bytes = 100;
  bootstrap = h.has_member = true;
  h.member = (struct msg_member){.node_id = 2, .role = DW_FOLLOWER};
  msg_put_hello(&out, &peer, &h);
  ship_say();
  shipper_members(ship, &members, NULL, now);
  ck_assert_uint_gt(shipper_output_bytes(ship), 0);
  msg_put_ckpt_want(&out, &peer, &id, (const uint64_t[]){CKPT_HELD}, 1);
  ship_say();
  shipper_members(ship, &members, NULL, now);
  ck_assert_uint_eq(shipper_output_bytes(ship), 0);
  ck_assert_msg(!did_close, "%s", closed);
}
END_TEST

START_TEST(a_silent_follower_is_closed_and_a_beating_one_is_not) {
  say_hello();
  for (int i = 0; i < 60; i++) {
    msg_put_heartbeat(&out, &peer, &(struct msg_heartbeat){0});
    ship_say();
    ship_pass(HB);
  }
  ck_assert(!did_close);
  ship_pass(LIMIT + 100);
  ck_assert(did_close);
  ck_assert_ptr_nonnull(strstr(closed, "received nothing from"));
}
END_TEST

START_TEST(a_block_that_takes_long_on_a_slow_link_is_no_silence) {
  memlog_write(&ours, 3, 1, 8000000, sim_durable, 99, 0);
  struct msg_hello h = good_hello();
  msg_put_hello(&out, &peer, &h);
  shipper_input(ship, out.data, out.len, now);
  out.len = 0;
  ship_drive();
  for (int i = 0; i < 200; i++) { /* 20 s at 400 kB/s, acks in time */
    now += 100 * SIM_MS;
    shipper_drained(ship, 40000, now);
    if (i % 5 == 0) {
      msg_put_ack(&out, &peer, &(struct msg_ack){0});
      shipper_input(ship, out.data, out.len, now);
      out.len = 0;
    }
    ship_drive();
  }
  ck_assert(!did_close);
}
END_TEST

START_TEST(blocks_are_batched_into_frames_of_bounded_size_and_carry_commit_lsn) {
  for (int i = 0; i < 20; i++) memlog_write(&ours, 3, 1, i == 10 ? 900000 : 60000, sim_durable, (uint64_t)i, 0);
  max_read = 7; /* several reads, no news of growth in between */
  struct msg_hello h = good_hello();
  msg_put_hello(&out, &peer, &h);
  shipper_input(ship, out.data, out.len, now);
  struct frame_reader r;
  struct frame f;
  unsigned blocks = 0, frames = 0, commits = 0;
  frame_reader_init(&r, 0xffffffffu);
  r.version = 1;
  for (int round = 0; round < 20; round++) {
    struct iovec iov[64];
    ship_drive();
    int n = shipper_output(ship, iov, 64);
    size_t bytes = 0;
    for (int i = 0; i < n; i++) {
      frame_reader_feed(&r, iov[i].iov_base, iov[i].iov_len);
      bytes += iov[i].iov_len;
    }
    shipper_drained(ship, bytes, now);
    while (frame_reader_next(&r, &f) == DW_OK) {
      struct msg_blocks m;
      commits += f.h.type == MSG_COMMIT;
      if (f.h.type != MSG_BLOCKS) continue;
      ck_assert_int_eq(msg_get_blocks(&f, &m), DW_OK);
      ck_assert_uint_eq(m.commit_lsn, 10);
      ck_assert(m.count == 1 || m.bytes <= MSG_BLOCKS_BATCH_BYTES);
      blocks += m.count;
      frames++;
    }
  }
  ck_assert_uint_eq(blocks, 31);
  ck_assert_uint_le(frames, 10);
  ck_assert_uint_eq(commits, 0);
  ck_assert_uint_eq(shipper_sent(ship).lsn, 30);
  shipper_commit(ship, 12, now);
  ck_assert_uint_eq(shipper_output_bytes(ship), MSG_HEADER_BYTES + 8);
  ship_drain();
  memlog_write(&ours, 3, 1, 100, sim_durable, 77, 0);
  shipper_log_grew(ship, &ours.end, now);
  shipper_commit(ship, 13, now); /* the block on its way will carry it */
  ship_drive();
  ck_assert_uint_eq(shipper_output_bytes(ship),
                    MSG_HEADER_BYTES + MSG_BLOCKS_PREFIX_BYTES + block_total_bytes(&ours.blocks[ours.n - 1]->h));
  frame_reader_free(&r);
}
END_TEST

/* What goes out after HELLO: frames of blocks and of packs. */
static void count_frames(uint16_t version, unsigned *blocks, unsigned *packs) {
  struct msg_hello h = good_hello();
  struct frame_reader r;
  struct frame f;
  struct iovec iov[64];
  h.version_max = version;
  msg_put_hello(&out, &peer, &h);
  shipper_input(ship, out.data, out.len, now);
  out.len = 0;
  ship_drive();
  frame_reader_init(&r, 0xffffffffu);
  r.version = version;
  int n = shipper_output(ship, iov, 64);
  for (int i = 0; i < n; i++) frame_reader_feed(&r, iov[i].iov_base, iov[i].iov_len);
  *blocks = *packs = 0;
  while (frame_reader_next(&r, &f) == DW_OK) {
    struct msg_packed m;
    *blocks += f.h.type == MSG_BLOCKS;
    *packs += f.h.type == MSG_PACKED;
    if (f.h.type != MSG_PACKED) continue;
    ck_assert_int_eq(msg_get_packed(&f, &m), DW_OK);
    ck_assert_uint_eq(m.commit_lsn, 10);
  }
  ck_assert_int_eq(r.failed, 0);
  frame_reader_free(&r);
  ck_assert(!did_close);
}

START_TEST(small_blocks_go_out_in_one_pack_and_big_ones_as_they_are) {
  unsigned blocks, packs;
  memlog_write(&ours, 3, 1, WAL_PACK_BLOCK_BYTES, sim_durable, 98, 0);
  memlog_write(&ours, 3, 1, 100, sim_durable, 99, 0);
  shipper_pack_rate(ship, 1u << 30);
  count_frames(2, &blocks, &packs);
  ck_assert_uint_eq(blocks, 1);
  ck_assert_uint_eq(packs, 2);
}
END_TEST

START_TEST(a_follower_that_can_not_read_on_is_refused_once_it_has_the_rest) {
  for (unsigned acks = 0; acks < 2; acks++) {
    memlog_write(&ours, 3, 1, 100, sim_regional, 99, 0);
    say_hello();
    ship_pass(1000);
    ck_assert(!did_close);
    ck_assert_uint_eq(shipper_sent(ship).lsn, 10);
    if (acks) {
      msg_put_ack(&out, &peer, &(struct msg_ack){10, 9, 9, 0});
      ship_say();
      ck_assert(!did_close);
      msg_put_ack(&out, &peer, &(struct msg_ack){10, 10, 9, 0});
      ship_say();
    } else { /* who only beats is not waited for for ever */
      for (unsigned i = 0; i < 8; i++) {
        ck_assert(!did_close);
        msg_put_heartbeat(&out, &peer, &(struct msg_heartbeat){0});
        ship_say();
        ship_pass(500);
      }
      ship_pass(500);
    }
    ck_assert(did_close);
    ck_assert_int_eq(close_code, DW_UNSUPPORTED);
    ck_assert_ptr_nonnull(strstr(closed, "the log uses format 2 from LSN 11 on, but node 2 reads only up to format 1"));
    ship_teardown();
    ship_setup();
    did_close = false;
  }
}
END_TEST

START_TEST(a_pack_is_bounded) {
  unsigned blocks, packs;
  for (unsigned i = 0; i < 45; i++) memlog_write(&ours, 3, 1, 8000, sim_durable, 100 + i, 0);
  shipper_pack_rate(ship, 1u << 30);
  count_frames(2, &blocks, &packs);
  ck_assert_uint_eq(blocks, 0);
  ck_assert_uint_eq(packs, 2);
}
END_TEST

START_TEST(a_follower_of_version_1_gets_no_packs) {
  unsigned blocks, packs;
  shipper_pack_rate(ship, 1u << 30);
  count_frames(1, &blocks, &packs);
  ck_assert_uint_eq(blocks, 1);
  ck_assert_uint_eq(packs, 0);
}
END_TEST

START_TEST(without_a_rate_there_are_no_packs_and_beyond_it_blocks_go_out_as_they_are) {
  unsigned blocks, packs;
  count_frames(2, &blocks, &packs);
  ck_assert_uint_eq(blocks, 1);
  ck_assert_uint_eq(packs, 0);
  ship_drain();
  shipper_pack_rate(ship, 1000); /* the burst: 50 bytes */
  size_t sent[4];
  for (unsigned i = 0; i < 4; i++) {
    memlog_write(&ours, 3, 1, 100, sim_durable, 50 + i, 0);
    shipper_log_grew(ship, &ours.end, now);
    ship_drive();
    sent[i] = shipper_output_bytes(ship);
    ship_drain();
    if (i == 1) now += 100 * SIM_MS; /* too early still */
    if (i == 2) now += 200 * SIM_MS;
  }
  size_t whole = MSG_HEADER_BYTES + MSG_BLOCKS_PREFIX_BYTES + block_total_bytes(&ours.blocks[ours.n - 1]->h);
  ck_assert_uint_lt(sent[0], whole);
  ck_assert_uint_eq(sent[1], whole);
  ck_assert_uint_eq(sent[2], whole);
  ck_assert_uint_lt(sent[3], whole);
}
END_TEST

START_TEST(whoever_only_reads_the_log_leaves_all_else_to_be_done) {
  struct ship_action a;
  say_hello();
  ck_assert(!shipper_next_read(ship, &a));
  const struct msg_ack m = {.received = 10, .durable = 9, .applied = 8};
  msg_put_ack(&out, &peer, &m);
  shipper_input(ship, out.data, out.len, now);
  out.len = 0;
  memlog_write(&ours, 3, 1, 100, sim_durable, 99, 0);
  shipper_log_grew(ship, &ours.end, now);
  ck_assert(shipper_next_read(ship, &a));
  ck_assert_int_eq(a.type, SHIP_READ_LOG);
  ck_assert(!shipper_next_read(ship, &a)); /* one at a time */
  ship_read();
  ck_assert_uint_eq(shipper_sent(ship).lsn, 11);
  ck_assert(!shipper_next_read(ship, &a));
  ck_assert_uint_eq(marks.durable, 0);
  ship_drive();
  ck_assert_uint_eq(marks.durable, 9);
}
END_TEST

/* A relay that was told to cut its log knows a commit_lsn of what came in its place before it has looked whether this
 * follower's place in the log is still there. */
START_TEST(a_heartbeat_tells_no_commit_of_a_log_that_was_not_read_yet) {
  struct msg_heartbeat m = {.commit_lsn = UINT64_MAX};
  struct frame_reader r;
  struct frame f;
  say_hello();
  ck_assert_uint_eq(shipper_sent(ship).lsn, 10);
  memlog_write(&ours, 3, 1, 100, sim_durable, 99, 0);
  shipper_log_grew(ship, &ours.end, now);
  shipper_commit(ship, 11, now);
  now += HB * SIM_MS; /* a heartbeat is due, the log not read yet */
  shipper_tick(ship, now);
  frame_reader_init(&r, 0xffffffffu);
  r.version = 1;
  struct iovec iov[4];
  int n = shipper_output(ship, iov, 4);
  for (int i = 0; i < n; i++) frame_reader_feed(&r, iov[i].iov_base, iov[i].iov_len);
  while (frame_reader_next(&r, &f) == DW_OK) {
    ck_assert_int_ne(f.h.type, MSG_COMMIT);
    if (f.h.type == MSG_HEARTBEAT) msg_get_heartbeat(&f, &m);
  }
  frame_reader_free(&r);
  ck_assert_uint_eq(m.commit_lsn, 10);
}
END_TEST

START_TEST(a_peer_we_do_not_listen_to_is_not_called_silent) {
  say_hello();
  for (uint64_t i = 0; i < 100000 && shipper_wants_input(ship); i++) {
    msg_put_probe(&out, &peer, &(struct msg_probe){.id = i, .mono_ns = i});
    shipper_input(ship, out.data, out.len, now);
    out.len = 0;
    ship_drive();
  }
  for (int i = 0; i < 7; i++) { /* it takes our answers slowly; until then its words wait */
    now += 1000 * SIM_MS;
    shipper_drained(ship, 10, now);
    ship_drive();
  }
  ck_assert(!shipper_wants_input(ship));
  ck_assert(!did_close);
}
END_TEST

START_TEST(well_formed_nonsense_does_not_break_a_shipper) {
  uint64_t rng = NONSENSE_SEED;
  for (int i = 0; i < 30000; i++) {
    rng = nonsense_next(rng);
    if (!(i & 1)) continue; /* a receiver's: replication_receiver_test.c */
    now += 20000 * SIM_MS;
    put_nonsense(&out, &peer, rng);
    struct msg_hello h = good_hello();
    struct buf b = {0};
    peer.node_id = 2;
    bootstrap = (rng >> 9) & 1;
    msg_put_hello(&b, &peer, &h);
    shipper_input(ship, b.data, b.len, now);
    buf_free(&b);
    ship_drive();
    ship_say();
    if (did_close) {
      shipper_destroy(ship);
      memlog_free(&ours);
      did_close = false;
      ship_setup();
    }
  }
}
END_TEST

int main(void) {
  Suite *s = suite_create("shipper");
  TCase *t = tcase_create("shipper");
  tcase_add_checked_fixture(t, ship_setup, ship_teardown);
  tcase_add_test(t, garbage_gets_no_answer_and_a_closed_connection);
  tcase_add_test(t, a_hello_that_trickles_is_not_waited_for_for_ever);
  tcase_add_test(t, a_refused_follower_is_told_why_before_the_connection_closes);
  tcase_add_test(t, a_refusal_nobody_reads_does_not_hold_the_connection);
  tcase_add_test(t, acks_count_up_to_what_was_sent_and_never_fall);
  tcase_add_test(t, frames_of_another_node_or_epoch_end_the_connection);
  tcase_add_test(t, a_follower_of_a_newer_epoch_unmasks_an_old_primary);
  tcase_add_test(t, a_follower_that_has_promised_a_newer_epoch_is_heard);
  tcase_add_test(t, a_new_follower_that_came_into_the_cluster_here_is_heard);
  tcase_add_test(t, a_stranger_that_has_not_said_whose_it_is_fences_nobody);
  tcase_add_test(t, messages_out_of_place_end_the_connection);
  tcase_add_test(t, a_flood_of_probes_waits_in_the_socket_not_in_memory);
  tcase_add_test(t, a_probe_that_runs_in_a_circle_is_not_answered);
  tcase_add_test(t, a_follower_that_never_finds_its_place_is_refused_after_bounded_rounds);
  tcase_add_test(t, another_node_can_not_take_over_a_connection);
  tcase_add_loop_test(t, a_bootstrap_that_does_not_move_ends_although_its_peer_lives, 0, 2);
  tcase_add_loop_test(t, a_follower_that_waits_for_the_rate_limit_gets_heartbeats_and_no_timeout, 0, 2);
  tcase_add_test(t, a_checkpoint_is_not_dropped_for_a_lie);
  tcase_add_test(t, members_are_not_told_behind_the_end_of_a_checkpoint);
  tcase_add_test(t, a_silent_follower_is_closed_and_a_beating_one_is_not);
  tcase_add_test(t, a_block_that_takes_long_on_a_slow_link_is_no_silence);
  tcase_add_test(t, blocks_are_batched_into_frames_of_bounded_size_and_carry_commit_lsn);
  tcase_add_test(t, small_blocks_go_out_in_one_pack_and_big_ones_as_they_are);
  tcase_add_test(t, a_follower_that_can_not_read_on_is_refused_once_it_has_the_rest);
  tcase_add_test(t, a_pack_is_bounded);
  tcase_add_test(t, a_follower_of_version_1_gets_no_packs);
  tcase_add_test(t, without_a_rate_there_are_no_packs_and_beyond_it_blocks_go_out_as_they_are);
  tcase_add_test(t, whoever_only_reads_the_log_leaves_all_else_to_be_done);
  tcase_add_test(t, a_heartbeat_tells_no_commit_of_a_log_that_was_not_read_yet);
  tcase_add_test(t, a_peer_we_do_not_listen_to_is_not_called_silent);
  suite_add_tcase(s, t);
  t = tcase_create("nonsense");
  tcase_set_timeout(t, 60);
  tcase_add_checked_fixture(t, ship_setup, ship_teardown);
  tcase_add_test(t, well_formed_nonsense_does_not_break_a_shipper);
  suite_add_tcase(s, t);
  return check_main(s);
}
