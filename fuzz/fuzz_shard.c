/* Fuzzes what shards send each other. The first byte chooses a list of slots, a batch of a move, or two maps and the
 * steps that are applied to the first of them. */
#include "engine/shard/move/import.h"
#include "fuzz/support/fuzz.h"

#define MAX_STEPS 4u

static void check_slots(const struct feed *f) {
  struct slot_set set, again;
  struct buf text = {0};
  CHECK(key_slot(f->p, f->n) < SLOT_COUNT);
  if (slot_set_parse(f->p, f->n, &set)) return;
  CHECK(slot_set_format(&set, &text) == DW_OK && slot_set_parse(text.data, text.len, &again) == DW_OK);
  CHECK(memcmp(&set, &again, sizeof set) == 0);
  buf_free(&text);
}

/* The attempt imports the upper half of the slots. */
static void check_batch(const struct feed *f) {
  struct slot_import import = {.attempt = 7, .tag = get_u64("valuetag")};
  struct move_batch batch;
  struct wal_op op;
  memset(import.slots.bits + sizeof import.slots.bits / 2, 0xff, sizeof import.slots.bits / 2);
  if (move_batch_decode((struct slice){f->p, f->n}, &batch) == DW_OK && import_load(&import, &batch) == DW_OK) {
    for (size_t at = 0; at < import.data.body.len;) {
      CHECK(body_next_op(import.data.body.data, import.data.body.len, &at, &op) == DW_OK && op.type != OP_DELETE_RANGE);
      CHECK(op.key[0] == NS_USER ? key_slot(op.key + 1, op.klen - 1) >= SLOT_COUNT / 2
                                 : op.key[0] == NS_ELEMENTS || op.key[0] == NS_OWNERS);
    }
  }
  import_free(&import);
}

/* A map that a step has made goes into the log, and no node could start if it were unreadable. */
static void check_readable(const struct shard_map *m) {
  static struct shard_map again;
  struct buf bytes = {0}, bytes_again = {0};
  CHECK(shard_map_encode(m, &bytes) == DW_OK && shard_map_decode(bytes.data, bytes.len, &again) == DW_OK);
  CHECK(shard_map_encode(&again, &bytes_again) == DW_OK && slice_equal(buf_slice(&bytes), buf_slice(&bytes_again)));
  buf_free(&bytes);
  buf_free(&bytes_again);
}

static int take_map(struct feed *f, struct shard_map *m) {
  size_t n;
  const size_t most = feed_u8(f);
  const uint8_t *bytes = feed_bytes(f, most, &n);
  return shard_map_decode(bytes, n, m);
}

static int take_step(struct feed *f, struct shard_map *own, const struct shard_map *other) {
  const uint8_t kind = feed_u8(f), choices = feed_u8(f);
  const struct slot_set slots = {{feed_u8(f)}};
  const struct shard_step step = {.kind = kind % (SHARD_CLEANED + 1),
                                  .name = (const char[]){(char)('a' + choices % 4), 0},
                                  .addresses = "host:1",
                                  .slots = &slots,
                                  .others = &other,
                                  .others_n = !(choices & 4),
                                  .attempt = own->import.attempt,
                                  .force = choices & 8,
                                  .is_planned = choices & 8};
  struct shard_history history = own->shards[own->self].history;
  history.gap_epoch += choices >> 7;
  return shard_map_step(own, &step, history, 100);
}

static void check_maps(struct feed *f) {
  static struct shard_map own, other;
  if (take_map(f, &own) || take_map(f, &other)) return;
  for (unsigned i = 0; i < MAX_STEPS && feed_left(f); i++)
    if (take_step(f, &own, &other)) return;
  check_readable(&own);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  struct feed f = {data, size};
  const unsigned kind = feed_u8(&f) % 3;
  if (kind == 0) check_slots(&f);
  if (kind == 1) check_batch(&f);
  if (kind == 2) check_maps(&f);
  return 0;
}
