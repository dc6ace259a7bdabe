/* The golden files: bytes on disk as version 1 of each format wrote them, checked in under tests/golden/.
 *
 * Each is decoded to the values stated here and encoded back to the same bytes. If one of these tests fails, the code
 * no longer reads or writes what older directories hold: a new format version is called for, not a new golden file.
 * That is why the files are made by hand only (`replication_golden_test --make DIR`) and never over one that is there.
 */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "engine/lifecycle/identity.h"
#include "engine/store/store.h"
#include "replication/checkpoint/checkpoint_recv.h"
#include "replication/protocol/message.h"
#include "tests/support/check_main.h"
#include "wal/base/bytes.h"
#include "wal/wal.h"

#ifndef DW_GOLDEN_DIR
#error "DW_GOLDEN_DIR is not set"
#endif

/* ---- the stated values ---------------------------------------------------------------------------- */

static const struct hash128 cluster = {
    {0xc0, 0xc1, 0xc2, 0xc3, 0xc4, 0xc5, 0xc6, 0xc7, 0xc8, 0xc9, 10, 11, 12, 13, 14, 15}};
#define NODE_ID 0x0123456789abcdefull
#define SALT 0xfeedfacecafebeeeull
#define WALL 1700000000123456789ull
static const uint8_t boot[16] = {1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16};

/* put "k" = "v", delete "x"; then put "empty" = "" */
static const char raw_payload[] = "\0\2\12\1\2\1k\1v\0\2\1x\0\1\11\1\6\1empty\0";
#define RAW_BYTES (sizeof raw_payload - 1)

/* put "zzz" = 500 times "a" */
static size_t zstd_payload(uint8_t out[600]) {
  static const uint8_t head[] = {0, 1, 0xfc, 3, 1, 4, 1, 'z', 'z', 'z', 0xf4, 3};
  memcpy(out, head, sizeof head);
  memset(out + sizeof head, 'a', 500);
  return sizeof head + 500;
}

static struct segment_header stated_segment(void) {
  struct segment_header h = {.cluster_id = cluster,
                             .epoch = 0,
                             .first_lsn = 1,
                             .prev_chain = wal_genesis(&cluster).chain,
                             .seq = 1,
                             .segment_bytes = 65536,
                             .created_wall_ns = WALL,
                             .node_id = NODE_ID,
                             .salt = SALT};
  memcpy(h.boot_id, boot, 16);
  return h;
}

static struct epoch_record stated_epoch(void) {
  return (struct epoch_record){
      .epoch = 1, .node_id = NODE_ID, .wall_ns = WALL + 1, .reason = EPOCH_CREATED, .start = wal_genesis(&cluster)};
}

static struct block_header stated_epoch_block(void) {
  return (struct block_header){.codec = BLOCK_RAW,
                               .kind = BLOCK_EPOCH,
                               .need = {.mode = 1, .ack = 2, .durability = 2},
                               .epoch = 1,
                               .first_lsn = 1,
                               .wall_ns = WALL + 1,
                               .stored_bytes = WAL_EPOCH_RECORD_BYTES,
                               .raw_bytes = WAL_EPOCH_RECORD_BYTES,
                               .origin_id = NODE_ID};
}

static struct block_header stated_raw_block(void) {
  return (struct block_header){.codec = BLOCK_RAW,
                               .kind = BLOCK_COMMITS,
                               .need = {.mode = 3, .ack = 1, .durability = 1, .from_default = true, .acks = 2},
                               .epoch = 1,
                               .first_lsn = 1,
                               .commit_count = 2,
                               .commit_lsn = 0,
                               .wall_ns = WALL + 2,
                               .stored_bytes = RAW_BYTES,
                               .raw_bytes = RAW_BYTES,
                               .origin_id = NODE_ID};
}

static struct block_header stated_zstd_block(uint32_t stored_bytes) {
  return (struct block_header){.codec = BLOCK_ZSTD,
                               .kind = BLOCK_COMMITS,
                               .need = {.mode = 2, .ack = 3, .durability = 2, .acks = 1},
                               .epoch = 1,
                               .first_lsn = 3,
                               .commit_count = 1,
                               .commit_lsn = 2,
                               .wall_ns = WALL + 3,
                               .stored_bytes = stored_bytes,
                               .raw_bytes = 512,
                               .origin_id = NODE_ID};
}

/* Version 2: a commit with a token, a put for the cluster, and a range. */
static const char new_payload[] = "\1\4\1\2id\2\14\1\2\6k\1v\2\2\1a\1\2";
#define NEW_BYTES (sizeof new_payload - 1)

static struct block_header stated_new_block(void) {
  return (struct block_header){.version = 2,
                               .codec = BLOCK_RAW,
                               .kind = BLOCK_COMMITS,
                               .need = {.mode = 3, .ack = 2, .durability = 2, .acks = 2, .regions = 1},
                               .epoch = 1,
                               .first_lsn = 1,
                               .commit_count = 1,
                               .wall_ns = WALL + 2,
                               .stored_bytes = NEW_BYTES,
                               .raw_bytes = NEW_BYTES,
                               .origin_id = NODE_ID};
}

static struct block_header stated_featured_block(void) {
  struct block_header h = stated_new_block();
  h.version = 3;
  h.flags = BLOCK_FEATURE_MEMBERSHIP;
  return h;
}

static const struct msg_formats stated_formats = {.reads = 2, .holds = 2, .lowest = 1};

/* A follower's first message, as whole frame. Later versions only append: an older node's HELLO ends before the epochs.
 */
static struct msg_hello stated_hello(bool epochs) {
  struct wal_pos pos = {.lsn = 77, .epoch = 5, .chain = {{1, 2, 3}}};
  struct msg_hello h = {.version_min = 1,
                        .version_max = 2,
                        .role = DW_FOLLOWER,
                        .heartbeat_ms = 500,
                        .cluster_id = cluster,
                        .node_id = NODE_ID,
                        .incarnation = {{7, 7, 7, 7}},
                        .tail = pos,
                        .applied = pos,
                        .at = pos,
                        .region = "eu",
                        .has_member = true,
                        .member = {.node_id = NODE_ID, .role = DW_FOLLOWER, .priority = 100, .client = "db1:6379"},
                        .rejoin = true};
  if (!epochs) return h;
  h.epoch_count = 2;
  h.epochs[0] = (struct msg_epoch){.epoch = 5, .node_id = 8, .hash = 0x1122334455667788ull};
  h.epochs[1] = (struct msg_epoch){.epoch = 1, .node_id = 8, .hash = 0x99aabbccddeeff00ull};
  return h;
}

/* ---- encoding them --------------------------------------------------------------------------------- */

/* Appends a sealed block; returns its chain hash. */
static struct hash128 put_block(struct buf *b, struct block_header h, const struct hash128 *prev, const void *stored) {
  uint8_t header[WAL_BLOCK_HEADER_BYTES], padding[8] = {0};
  h.payload_hash = hash128(stored, h.stored_bytes);
  block_header_seal(&h, prev, header);
  buf_append(b, header, sizeof header);
  buf_append(b, stored, h.stored_bytes);
  buf_append(b, padding, align8(h.stored_bytes) - h.stored_bytes);
  return h.chain;
}

struct golden {
  struct buf segment, header, mark, epoch_block, raw_block, zstd_block, new_block, node, state, marker, marker_2, hello,
      hello_epochs, hello_settings, hello_formats, version_3, featured_block, features;
};

static void encode_log(struct golden *g, const void *zstd_stored, uint32_t zstd_bytes) {
  uint8_t header[WAL_SEGMENT_HEADER_BYTES], record[WAL_EPOCH_RECORD_BYTES], mark[WAL_MARK_BYTES];
  struct segment_header s = stated_segment();
  segment_header_encode(&s, header);
  buf_append(&g->header, header, sizeof header);
  struct mark_frame m = {.durable_lsn = 2, .salt = SALT, .lsn = 2, .wall_ns = WALL + 4};
  memcpy(m.boot_id, boot, 16);
  struct epoch_record r = stated_epoch();
  epoch_record_encode(&r, record);
  struct hash128 genesis = wal_genesis(&cluster).chain;
  struct hash128 chain = put_block(&g->epoch_block, stated_epoch_block(), &genesis, record);
  chain = put_block(&g->raw_block, stated_raw_block(), &chain, raw_payload);
  put_block(&g->new_block, stated_new_block(), &genesis, new_payload);
  put_block(&g->featured_block, stated_featured_block(), &genesis, new_payload);
  m.chain = chain;
  mark_encode(&m, mark);
  buf_append(&g->mark, mark, sizeof mark);
  put_block(&g->zstd_block, stated_zstd_block(zstd_bytes), &chain, zstd_stored);
  const struct buf *parts[] = {&g->header, &g->epoch_block, &g->raw_block, &g->mark, &g->zstd_block};
  for (size_t i = 0; i < 5; i++) buf_append(&g->segment, parts[i]->data, parts[i]->len);
}

/* For --make, which is no test. */
static void must(int rc) {
  if (rc == DW_OK) return;
  char why[300];
  dw_error_copy(why, sizeof why);
  fprintf(stderr, "golden: %d %s\n", rc, why);
  exit(1);
}

static void encode_hellos(struct golden *g) {
  const struct msg_sender me = {.epoch = 5, .node_id = NODE_ID};
  const struct msg_hello old = stated_hello(false), new = stated_hello(true);
  must(msg_put_hello(&g->hello, &me, &old));
  must(msg_put_hello(&g->hello_epochs, &me, &new));
  struct msg_hello settings = new;
  settings.member.settings = (struct node_settings){DW_SYNC, 2, 4};
  must(msg_put_hello(&g->hello_settings, &me, &settings));
  struct msg_hello formats = new;
  formats.version_max = 3;
  formats.formats = stated_formats;
  must(msg_put_hello(&g->hello_formats, &me, &formats));
}

/* What version 3 appends to other messages, as whole frames, one behind the other. */
static void encode_version_3(struct buf *b) {
  const struct msg_sender me = {.version = 3, .epoch = 5, .node_id = NODE_ID};
  struct wal_pos pos = {.lsn = 77, .epoch = 5, .chain = {{1, 2, 3}}};
  must(msg_put_probe(b, &me, &(struct msg_probe){.id = 1, .mono_ns = 2, .hops = 1, .wall_ns = WALL}));
  must(msg_put_probe_answer(
      b, &me, &(struct msg_probe_answer){.id = 1, .mono_ns = 2, .commit_lsn = 77, .clock = {NODE_ID, WALL + 1, 0}}));
  must(msg_put_heartbeat(b, &me, &(struct msg_heartbeat){.formats = stated_formats}));
  must(msg_put_fence(b, &me,
                     &(struct msg_fence){.version_min = 1,
                                         .version_max = 3,
                                         .cluster_id = cluster,
                                         .node_id = NODE_ID,
                                         .id = 1,
                                         .durable = pos,
                                         .formats = stated_formats}));
  must(msg_put_fenced(b, &me,
                      &(struct msg_fenced){.version = 3,
                                           .verdict = FENCE_REFUSED,
                                           .cluster_id = cluster,
                                           .node_id = NODE_ID,
                                           .id = 1,
                                           .durable = pos,
                                           .text = "no",
                                           .formats = stated_formats}));
  struct msg_members all = {.count = 2};
  all.member[0] =
      (struct msg_member){.node_id = 8, .role = DW_PRIMARY, .formats = {.reads = 2, .holds = 2, .lowest = 2}};
  all.member[1] = (struct msg_member){.node_id = NODE_ID, .role = DW_FOLLOWER, .formats = stated_formats};
  must(msg_put_members(b, &me, &all, NULL, NULL));
  struct ckpt_manifest m = {.id = {{9, 8, 7}}, .pos = pos, .format = 2};
  must(ckpt_manifest_add(&m, "CURRENT", 16));
  must(msg_put_ckpt_manifest(b, &me, &m));
  ckpt_manifest_free(&m);
}

static const struct msg_formats stated_features = {
    .reads = 3, .holds = 2, .lowest = 3, .features = 0x80000100u, .shared_features = 0x100};

/* Every message that carries features, as consecutive frames. */
static void encode_features(struct buf *b) {
  static const uint8_t anchor[ANCHOR_BYTES] = {1};
  const struct msg_sender me = {.version = 3, .epoch = 5, .node_id = NODE_ID};
  struct msg_hello hello = stated_hello(true);
  hello.formats = stated_features;
  must(msg_put_hello(b, &me, &hello));
  for (uint32_t n = 0; n < 2; n++)
    must(msg_put_heartbeat(b, &me,
                           &(struct msg_heartbeat){.formats = stated_features, .anchor_count = n, .anchors = anchor}));
  must(msg_put_fence(b, &me,
                     &(struct msg_fence){.version_min = 1,
                                         .version_max = 3,
                                         .cluster_id = cluster,
                                         .node_id = NODE_ID,
                                         .id = 1,
                                         .formats = stated_features}));
  must(msg_put_fenced(
      b, &me, &(struct msg_fenced){.version = 3, .node_id = NODE_ID, .text = "no", .formats = stated_features}));
  struct msg_members all = {.count = 2};
  all.member[0] = (struct msg_member){.node_id = 8, .role = DW_PRIMARY, .formats = stated_formats, .name = "old"};
  all.member[1] = (struct msg_member){.node_id = NODE_ID, .role = DW_FOLLOWER, .formats = stated_features};
  must(msg_put_members(b, &me, &all, NULL, NULL));
  struct ckpt_manifest m = {.id = {{9, 8, 7}}, .format = 3, .features = BLOCK_FEATURE_MEMBERSHIP};
  must(ckpt_manifest_add(&m, "CURRENT", 16));
  must(msg_put_ckpt_manifest(b, &me, &m));
  ckpt_manifest_free(&m);
}

static void encode_rest(struct golden *g, const char *tmp) {
  encode_hellos(g);
  encode_version_3(&g->version_3);
  encode_features(&g->features);
  uint8_t node[NODE_FILE_BYTES], marker[STORE_MARKER_BYTES];
  struct node_file n = {.cluster_id = cluster,
                        .incarnation = {{7, 7, 7, 7}},
                        .node_id = NODE_ID,
                        .generation = 3,
                        .created_wall_ns = WALL};
  node_file_encode(&n, node);
  buf_append(&g->node, node, sizeof node);
  struct wal_pos pos = {.lsn = 77, .epoch = 5, .chain = {{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16}}};
  store_marker_encode(&pos, marker);
  buf_append(&g->marker, marker, sizeof marker);
  store_marker_make(&(struct store){.value_tag = 1}, &pos, marker);
  buf_append(&g->marker_2, marker, sizeof marker);

  /* STATE is written by a transfer: two files, the first of them complete. */
  struct ckpt_manifest m = {.id = {{9, 8, 7}}, .pos = pos};
  must(ckpt_manifest_add(&m, "000010.sst", 4));
  must(ckpt_manifest_add(&m, "CURRENT", 16));
  struct ckpt_in *in;
  uint64_t offsets[2];
  struct hash128 h = hash128("data", 4);
  must(ckpt_in_open(env_posix(), tmp, &in));
  must(ckpt_in_begin(in, &m, offsets));
  must(ckpt_in_write(in, 0, 0, "data", 4));
  must(ckpt_in_file_end(in, 0, &h));
  ckpt_in_close(in);
  ckpt_manifest_free(&m);
  char path[400];
  uint8_t *bytes;
  size_t len;
  snprintf(path, sizeof path, "%s/STATE", tmp);
  must(env_read_file(env_posix(), path, 65536, &bytes, &len));
  buf_append(&g->state, bytes, len);
  free(bytes);
}

static void golden_free(struct golden *g) {
  struct buf *all = (struct buf *)g;
  for (size_t i = 0; i < sizeof *g / sizeof *all; i++) buf_free(&all[i]);
}

/* ---- comparing ------------------------------------------------------------------------------------- */

static char dir[256];

static void make_dir(void) {
  snprintf(dir, sizeof dir, "%s/dw-golden-XXXXXX", getenv("TMPDIR") ? getenv("TMPDIR") : "/tmp");
  must(mkdtemp(dir) ? DW_OK : DW_IO);
}
static void remove_dir(void) {
  env_remove_tree(env_posix(), dir);
}

static struct buf load(const char *name) {
  char path[600];
  struct buf b = {0};
  snprintf(path, sizeof path, "%s/%s", DW_GOLDEN_DIR, name);
  ck_assert_msg(env_read_file(env_posix(), path, 65536, &b.data, &b.len) == DW_OK, "%s", path);
  return b;
}

static void same(const char *name, const struct buf *encoded) {
  struct buf golden = load(name);
  ck_assert_msg(golden.len == encoded->len, "%s: %zu bytes, encoded %zu", name, golden.len, encoded->len);
  for (size_t i = 0; i < golden.len; i++)
    ck_assert_msg(golden.data[i] == encoded->data[i], "%s: byte %zu is %02x, encoded %02x", name, i, golden.data[i],
                  encoded->data[i]);
  free(golden.data);
}

START_TEST(what_is_encoded_today_has_the_golden_bytes) {
  struct golden g = {0};
  struct buf zstd = load("zstd-block"); /* what a compressor makes may change; what it made must stay readable */
  encode_log(&g, zstd.data + WAL_BLOCK_HEADER_BYTES, get_u32(zstd.data + 56));
  encode_rest(&g, dir);
  same("segment-header", &g.header);
  same("mark", &g.mark);
  same("epoch-block", &g.epoch_block);
  same("raw-block", &g.raw_block);
  same("zstd-block", &g.zstd_block);
  same("block-version-2", &g.new_block);
  same("segment.wal", &g.segment);
  same("NODE", &g.node);
  same("incoming-STATE", &g.state);
  same("store-marker", &g.marker);
  same("store-marker-2", &g.marker_2);
  same("hello", &g.hello);
  same("hello-epochs", &g.hello_epochs);
  same("hello-settings", &g.hello_settings);
  same("hello-formats", &g.hello_formats);
  same("version-3", &g.version_3);
  same("block-version-3", &g.featured_block);
  same("features", &g.features);
  free(zstd.data);
  golden_free(&g);
}
END_TEST

START_TEST(golden_headers_and_marks_decode_to_the_stated_values) {
  struct buf b = load("segment-header");
  struct segment_header s, stated = stated_segment();
  ck_assert_int_eq(segment_header_decode(b.data, &s), DW_OK);
  ck_assert(memcmp(&s, &stated, sizeof s) == 0);
  free(b.data);
  b = load("mark");
  struct mark_frame m;
  ck_assert_uint_eq(b.len, WAL_MARK_BYTES);
  ck_assert(mark_decode(b.data, &m));
  ck_assert(m.durable_lsn == 2 && m.lsn == 2 && m.salt == SALT && m.wall_ns == WALL + 4);
  ck_assert(memcmp(m.boot_id, boot, 16) == 0);
  free(b.data);
}
END_TEST

static struct wal_block *parse(const char *name, struct block_header stated) {
  struct buf b = load(name);
  struct wal_block *block;
  ck_assert_int_eq(wal_block_parse(b.data, b.len, &block), DW_OK);
  const struct block_header *h = &block->h;
  ck_assert(h->codec == stated.codec && h->kind == stated.kind && h->flags == stated.flags);
  ck_assert(h->need.mode == stated.need.mode && h->need.ack == stated.need.ack && h->need.acks == stated.need.acks);
  ck_assert(h->need.durability == stated.need.durability && h->need.from_default == stated.need.from_default);
  ck_assert_uint_eq(h->need.regions, stated.need.regions);
  ck_assert(h->epoch == stated.epoch && h->first_lsn == stated.first_lsn && h->commit_count == stated.commit_count);
  ck_assert(h->commit_lsn == stated.commit_lsn && h->wall_ns == stated.wall_ns && h->origin_id == stated.origin_id);
  ck_assert(h->raw_bytes == stated.raw_bytes);
  free(b.data);
  return block;
}

START_TEST(golden_blocks_decode_to_the_stated_values) {
  struct buf scratch = {0};
  const uint8_t *raw;
  size_t n;
  struct wal_block *b = parse("epoch-block", stated_epoch_block());
  ck_assert_int_eq(wal_block_raw(b, &scratch, &raw, &n), DW_OK);
  struct epoch_record r, stated = stated_epoch();
  ck_assert_int_eq(epoch_record_decode(raw, n, &r), DW_OK);
  ck_assert(r.epoch == stated.epoch && r.node_id == stated.node_id && r.wall_ns == stated.wall_ns);
  ck_assert(r.reason == EPOCH_CREATED && r.start.lsn == 0 && hash128_eq(&r.start.chain, &stated.start.chain));
  wal_block_unref(b);

  b = parse("raw-block", stated_raw_block());
  ck_assert_int_eq(wal_block_raw(b, &scratch, &raw, &n), DW_OK);
  ck_assert(n == RAW_BYTES && memcmp(raw, raw_payload, n) == 0);
  uint64_t ops;
  ck_assert_int_eq(payload_validate(raw, n, 2, 1, &ops), DW_OK);
  ck_assert_uint_eq(ops, 3);
  wal_block_unref(b);

  b = parse("block-version-2", stated_new_block());
  ck_assert_uint_eq(b->h.version, 2);
  ck_assert_int_eq(wal_block_raw(b, &scratch, &raw, &n), DW_OK);
  ck_assert_int_eq(payload_validate(raw, n, 1, 2, &ops), DW_OK);
  ck_assert_uint_eq(ops, 2);
  wal_block_unref(b);

  b = parse("block-version-3", stated_featured_block());
  ck_assert_uint_eq(b->h.version, 3);
  wal_block_unref(b);

  uint8_t text[600];
  b = parse("zstd-block", stated_zstd_block(0));
  ck_assert_int_eq(wal_block_raw(b, &scratch, &raw, &n), DW_OK);
  ck_assert(n == zstd_payload(text) && memcmp(raw, text, n) == 0);
  ck_assert_int_eq(payload_validate(raw, n, 1, 1, &ops), DW_OK);
  wal_block_unref(b);
  buf_free(&scratch);
}
END_TEST

START_TEST(a_golden_segment_opens_as_a_log) {
  struct buf b = load("segment.wal");
  char name[WAL_SEGMENT_NAME_BYTES];
  segment_name(name, 1, 1);
  ck_assert_str_eq(name, "00000000000000000001-00000001.wal");
  ck_assert_int_eq(env_write_file_atomic(env_posix(), dir, name, b.data, b.len), DW_OK);
  free(b.data);
  struct wal_inspect_report rep;
  ck_assert_int_eq(wal_inspect(env_posix(), dir, &(struct wal_inspect){0}, &rep), DW_OK);
  ck_assert(rep.segments == 1 && rep.blocks == 3 && rep.commits == 3 && rep.torn_bytes == 0);
  ck_assert(rep.last.lsn == 3 && rep.last.epoch == 1);
  struct wal_options o = {
      .env = env_posix(), .cluster_id = cluster, .segment_bytes = 65536, .base = wal_genesis(&cluster)};
  o.must_reach = o.base;
  struct wal_recovery rec;
  struct wal *w;
  ck_assert_int_eq(wal_open(dir, &o, &rec, &w), DW_OK);
  ck_assert(rec.which == WAL_REC_CLEAN && rec.end.lsn == 3 && rec.max_commit_lsn == 2 && rec.blocks == 3);
  ck_assert_int_eq(wal_close(w), DW_OK);
}
END_TEST

START_TEST(the_golden_node_file_marker_and_state_decode_to_the_stated_values) {
  struct buf b = load("NODE");
  struct node_file n;
  ck_assert_int_eq(node_file_decode(b.data, b.len, &n), DW_OK);
  ck_assert(hash128_eq(&n.cluster_id, &cluster) && n.incarnation.b[3] == 7 && n.incarnation.b[4] == 0);
  ck_assert(n.node_id == NODE_ID && n.generation == 3 && n.created_wall_ns == WALL);
  free(b.data);
  struct wal_pos pos;
  for (uint32_t version = 1; version <= 2; version++) {
    b = load(version == 1 ? "store-marker" : "store-marker-2");
    ck_assert_uint_eq(get_u32(b.data), version);
    ck_assert_int_eq(store_marker_decode(b.data, b.len, &pos), DW_OK);
    ck_assert(pos.lsn == 77 && pos.epoch == 5 && pos.chain.b[0] == 1 && pos.chain.b[15] == 16);
    free(b.data);
  }
  b = load("incoming-STATE");
  ck_assert_int_eq(env_write_file_atomic(env_posix(), dir, "STATE", b.data, b.len), DW_OK);
  free(b.data);
  char store[300];
  snprintf(store, sizeof store, "%s/store", dir);
  ck_assert_int_eq(env_posix()->ops->mkdir(env_posix(), store), DW_OK);
  ck_assert_int_eq(env_write_file_atomic(env_posix(), store, "000010.sst", "data", 4), DW_OK);
  struct ckpt_in *in;
  ck_assert_int_eq(ckpt_in_open(env_posix(), dir, &in), DW_OK);
  struct hash128 id = ckpt_in_id(in);
  ck_assert(id.b[0] == 9 && id.b[1] == 8 && id.b[2] == 7 && id.b[3] == 0);
  struct ckpt_manifest m = {.id = id, .pos = pos};
  ck_assert_int_eq(ckpt_manifest_add(&m, "000010.sst", 4), DW_OK);
  ck_assert_int_eq(ckpt_manifest_add(&m, "CURRENT", 16), DW_OK);
  uint64_t offsets[2];
  ck_assert_int_eq(ckpt_in_begin(in, &m, offsets), DW_OK); /* the same checkpoint: it is resumed */
  ck_assert_uint_eq(offsets[0], CKPT_HELD);
  ck_assert_uint_eq(offsets[1], 0);
  ckpt_in_close(in);
  ckpt_manifest_free(&m);
}
END_TEST

START_TEST(the_golden_hellos_decode_to_the_stated_values) {
  static const char *const names[] = {"hello", "hello-epochs", "hello-formats"};
  for (int i = 0; i < 3; i++) {
    struct buf b = load(names[i]);
    const struct msg_hello stated = stated_hello(i > 0);
    struct msg_hello h;
    struct frame f;
    struct frame_reader r;
    frame_reader_init(&r, MSG_BIT(MSG_HELLO));
    ck_assert_int_eq(frame_reader_feed(&r, b.data, b.len), DW_OK);
    ck_assert_int_eq(frame_reader_next(&r, &f), DW_OK);
    ck_assert_int_eq(msg_get_hello(&f, &h), DW_OK);
    ck_assert(h.node_id == NODE_ID && h.tail.lsn == 77 && h.applied.epoch == 5 && h.rejoin && !h.hashes);
    ck_assert_str_eq(h.member.client, "db1:6379");
    ck_assert_uint_eq(h.epoch_count, stated.epoch_count);
    const struct msg_formats none = {0};
    ck_assert(memcmp(&h.formats, i == 2 ? &stated_formats : &none, sizeof none) == 0);
    for (uint32_t k = 0; k < h.epoch_count; k++)
      ck_assert(h.epochs[k].epoch == stated.epochs[k].epoch && h.epochs[k].node_id == stated.epochs[k].node_id &&
                h.epochs[k].hash == stated.epochs[k].hash);
    frame_reader_free(&r);
    free(b.data);
  }
}
END_TEST

START_TEST(news_has_the_golden_bytes) {
  const struct msg_sender s = {.version = 3, .epoch = 2, .node_id = 7};
  const struct pubsub_item m = {77, 1, (const uint8_t *)"jobs", (const uint8_t *)"ready", 4, 5};
  struct buf item = {0}, frames = {0};
  ck_assert_int_eq(pubsub_item_put(&item, &m), DW_OK);
  ck_assert_int_eq(msg_put_news(&frames, &s, &(struct msg_news){item.data, item.len}), DW_OK);
  ck_assert_int_eq(msg_put_news_taken(&frames, &s, item.len), DW_OK);
  same("news", &frames);
  buf_free(&item);
  buf_free(&frames);
}
END_TEST

START_TEST(the_golden_messages_of_version_3_decode_to_the_stated_values) {
  struct buf b = load("version-3");
  struct frame f;
  struct frame_reader r;
  struct msg_probe probe;
  struct msg_probe_answer answer;
  struct msg_heartbeat beat;
  struct msg_fence fence;
  struct msg_fenced fenced;
  struct msg_members all;
  struct ckpt_manifest m;
  frame_reader_init(&r, UINT32_MAX);
  r.version = 3;
  ck_assert_int_eq(frame_reader_feed(&r, b.data, b.len), DW_OK);
#define NEXT(get, m)                                                                                                   \
  ck_assert_int_eq(frame_reader_next(&r, &f), DW_OK);                                                                  \
  ck_assert_int_eq(get(&f, &(m)), DW_OK)
  NEXT(msg_get_probe, probe);
  ck_assert(probe.id == 1 && probe.mono_ns == 2 && probe.hops == 1 && probe.wall_ns == WALL);
  NEXT(msg_get_probe_answer, answer);
  ck_assert(answer.commit_lsn == 77 && answer.clock.node_id == NODE_ID && answer.clock.wall_ns == WALL + 1);
  NEXT(msg_get_heartbeat, beat);
  ck_assert(memcmp(&beat.formats, &stated_formats, sizeof stated_formats) == 0);
  NEXT(msg_get_fence, fence);
  ck_assert(memcmp(&fence.formats, &stated_formats, sizeof stated_formats) == 0);
  NEXT(msg_get_fenced, fenced);
  ck_assert(memcmp(&fenced.formats, &stated_formats, sizeof stated_formats) == 0);
  ck_assert_str_eq(fenced.text, "no");
  NEXT(msg_get_members, all);
  ck_assert(all.count == 2 && all.member[0].formats.lowest == 2 && all.member[1].formats.lowest == 1);
  NEXT(msg_get_ckpt_manifest, m);
  ck_assert(m.format == 2 && m.count == 1);
  ckpt_manifest_free(&m);
  ck_assert_int_eq(frame_reader_next(&r, &f), DW_NOT_FOUND);
  frame_reader_free(&r);
  free(b.data);
}
END_TEST

/* So the release before says that it is too old for such a directory, and opens all others. */
static void expect_features(const struct msg_formats *got) {
  ck_assert_mem_eq(got, &stated_features, sizeof *got);
}

START_TEST(the_golden_messages_with_features_decode_to_the_stated_values) {
  struct buf b = load("features");
  struct frame f;
  struct frame_reader r;
  struct msg_hello hello;
  struct msg_heartbeat beat;
  struct msg_fence fence;
  struct msg_fenced fenced;
  struct msg_members all;
  struct ckpt_manifest m;
  frame_reader_init(&r, UINT32_MAX);
  r.version = 3;
  ck_assert_int_eq(frame_reader_feed(&r, b.data, b.len), DW_OK);
  NEXT(msg_get_hello, hello);
  expect_features(&hello.formats);
  for (uint32_t n = 0; n < 2; n++) {
    NEXT(msg_get_heartbeat, beat);
    ck_assert_uint_eq(beat.anchor_count, n);
    expect_features(&beat.formats);
  }
  NEXT(msg_get_fence, fence);
  expect_features(&fence.formats);
  NEXT(msg_get_fenced, fenced);
  expect_features(&fenced.formats);
  NEXT(msg_get_members, all);
  ck_assert(all.member[0].formats.features == 0 && strcmp(all.member[0].name, "old") == 0);
  expect_features(&all.member[1].formats);
  NEXT(msg_get_ckpt_manifest, m);
  ck_assert(m.format == 3 && m.features == BLOCK_FEATURE_MEMBERSHIP);
  ckpt_manifest_free(&m);
  frame_reader_free(&r);
  free(b.data);
}
END_TEST

START_TEST(a_node_file_is_of_version_2_only_while_something_is_lacking) {
  struct buf b = load("NODE");
  struct node_file n, got;
  uint8_t bytes[NODE_FILE_BYTES];
  ck_assert_int_eq(node_file_decode(b.data, b.len, &n), DW_OK);
  n.lacks_lsn = 150;
  n.lacks_epoch = 3;
  node_file_encode(&n, bytes);
  ck_assert_uint_eq(get_u32(bytes + 8), 2);
  ck_assert_int_eq(node_file_decode(bytes, sizeof bytes, &got), DW_OK);
  ck_assert(got.lacks_lsn == 150 && got.lacks_epoch == 3);
  put_u32(bytes + 8, 1);
  put_u64(bytes + 120, hash64(bytes, 120));
  ck_assert_int_eq(node_file_decode(bytes, sizeof bytes, &got), DW_CORRUPT);
  buf_free(&b);
}
END_TEST

/* An older release would ignore the removal, so it must not open the directory. */
START_TEST(a_node_file_is_of_version_3_only_while_its_incarnation_is_removed) {
  struct node_file n = {.incarnation = {{1}}, .node_id = 2, .generation = 1, .removed = true}, got;
  uint8_t bytes[NODE_FILE_BYTES];
  node_file_encode(&n, bytes);
  ck_assert(get_u32(bytes + 8) == 3 && bytes[97] == 1);
  ck_assert_int_eq(node_file_decode(bytes, sizeof bytes, &got), DW_OK);
  ck_assert(got.removed);
  ck_assert_int_eq(node_file_renew(env_posix(), &got, 2), DW_OK);
  node_file_encode(&got, bytes);
  ck_assert(get_u32(bytes + 8) == 1 && bytes[97] == 0);
}
END_TEST

START_TEST(golden_files_of_a_newer_version_are_unsupported_not_corrupt) {
  struct buf b = load("segment-header");
  struct segment_header s;
  put_u32(b.data + 8, 2);
  put_u64(b.data + 4088, hash64(b.data, 4088));
  ck_assert_int_eq(segment_header_decode(b.data, &s), DW_UNSUPPORTED);
  free(b.data);
  b = load("NODE");
  struct node_file n;
  put_u32(b.data + 8, NODE_FILE_VERSION + 1);
  ck_assert_int_eq(node_file_decode(b.data, b.len, &n), DW_CORRUPT); /* a bit of the version rotted */
  put_u64(b.data + 120, hash64(b.data, 120));
  ck_assert_int_eq(node_file_decode(b.data, b.len, &n), DW_UNSUPPORTED);
  free(b.data);
  b = load("store-marker");
  struct wal_pos pos;
  put_u32(b.data, 3);
  ck_assert_int_eq(store_marker_decode(b.data, b.len, &pos), DW_UNSUPPORTED);
  free(b.data);
}
END_TEST

/* ---- making them, once ------------------------------------------------------------------------------- */

static int write_new(const char *to, const char *name, const struct buf *b) {
  char path[600];
  snprintf(path, sizeof path, "%s/%s", to, name);
  int fd = open(path, O_WRONLY | O_CREAT | O_EXCL, 0644);
  if (fd < 0 || write(fd, b->data, b->len) != (ssize_t)b->len) {
    fprintf(stderr, "%s: not written: golden files are made once and never over one that is there\n", path);
    return 1;
  }
  return close(fd);
}

static int make(const char *to) {
  struct golden g = {0};
  uint8_t text[600];
  size_t n = zstd_payload(text);
  struct block_header like = stated_zstd_block(0);
  struct wal_block *b;
  if (wal_block_create(&like, text, n, 1, &b)) return 1;
  make_dir();
  encode_log(&g, b->bytes + WAL_BLOCK_HEADER_BYTES, b->h.stored_bytes);
  encode_rest(&g, dir);
  int bad = write_new(to, "segment-header", &g.header) | write_new(to, "mark", &g.mark) |
            write_new(to, "epoch-block", &g.epoch_block) | write_new(to, "raw-block", &g.raw_block) |
            write_new(to, "zstd-block", &g.zstd_block) | write_new(to, "segment.wal", &g.segment) |
            write_new(to, "NODE", &g.node) | write_new(to, "incoming-STATE", &g.state) |
            write_new(to, "store-marker", &g.marker) | write_new(to, "store-marker-2", &g.marker_2) |
            write_new(to, "hello", &g.hello) | write_new(to, "hello-epochs", &g.hello_epochs) |
            write_new(to, "hello-settings", &g.hello_settings) | write_new(to, "block-version-2", &g.new_block) |
            write_new(to, "hello-formats", &g.hello_formats) | write_new(to, "version-3", &g.version_3) |
            write_new(to, "block-version-3", &g.featured_block) | write_new(to, "features", &g.features);
  remove_dir();
  wal_block_unref(b);
  golden_free(&g);
  return bad;
}

int main(int argc, char **argv) {
  if (argc == 3 && strcmp(argv[1], "--make") == 0) return make(argv[2]);
  Suite *s = suite_create("golden files");
  TCase *t = tcase_create("golden");
  tcase_add_checked_fixture(t, make_dir, remove_dir);
  tcase_add_test(t, what_is_encoded_today_has_the_golden_bytes);
  tcase_add_test(t, golden_headers_and_marks_decode_to_the_stated_values);
  tcase_add_test(t, golden_blocks_decode_to_the_stated_values);
  tcase_add_test(t, a_golden_segment_opens_as_a_log);
  tcase_add_test(t, the_golden_node_file_marker_and_state_decode_to_the_stated_values);
  tcase_add_test(t, the_golden_hellos_decode_to_the_stated_values);
  tcase_add_test(t, the_golden_messages_of_version_3_decode_to_the_stated_values);
  tcase_add_test(t, the_golden_messages_with_features_decode_to_the_stated_values);
  tcase_add_test(t, news_has_the_golden_bytes);
  tcase_add_test(t, a_node_file_is_of_version_2_only_while_something_is_lacking);
  tcase_add_test(t, a_node_file_is_of_version_3_only_while_its_incarnation_is_removed);
  tcase_add_test(t, golden_files_of_a_newer_version_are_unsupported_not_corrupt);
  suite_add_tcase(s, t);
  return check_main(s);
}
