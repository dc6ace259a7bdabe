/* The seeds of fuzz_shard.c. */
#include "engine/commit/batch_v2.h"
#include "engine/shard/move/translate.h"
#include "engine/shard/shard_rules.h"
#include "engine/txn/token_internal.h"
#include "fuzz/support/fuzz.h"
#include "fuzz/support/seeds.h"

static struct slice text(const char *s) {
  return (struct slice){(const uint8_t *)s, strlen(s)};
}

static void seed_batch(void) {
  struct translator t = {.attempt = 7, .out.tag = get_u64("valuetag")};
  struct reservation r = {.state = RESERVATION_HELD, .amount = 1};
  uint8_t token[TOKEN_NO_REPLY_BYTES] = {0};
  struct buf bytes = {0};
  token_encode_no_reply(1, NULL, token);
  CHECK(buf_append(&r.key, "foo", 3) == DW_OK && translate_held_reservation(&t, &r, 0, true) == DW_OK);
  CHECK(translate_key(&t, text("foo"), (struct value_head){.deadline_ms = 9}, text("1"), METADATA_AS_LOGGED) == DW_OK);
  CHECK(translate_owner(&t, text("\1\1"), text("\1foo")) == DW_OK);
  CHECK(translate_element(&t, 2, text("\1\1x"), &(struct slice){token, 4}) == DW_OK);
  CHECK(translate_record(&t, NS_TOKENS, text("0123456789abcdef"), (struct slice){token, sizeof token}) == DW_OK);
  CHECK(translate_record(&t, NS_CLUSTER, text(CLUSTER_TOKENS_KEY), text("0123456789abcdef")) == DW_OK);
  CHECK(buf_append(&bytes, "\1", 1) == DW_OK);
  CHECK(move_batch_encode(&(struct move_batch){MOVE_COMPLETE, .operations = buf_slice(&t.out.body)}, &bytes) == DW_OK);
  seed("shard", "batch", &bytes);
  buf_free(&bytes);
  buf_free(&r.key);
  translator_free(&t);
}

static void seed_maps(const char *name, const struct shard_map *const maps[2], const struct shard_step *step) {
  struct buf bytes = {0};
  CHECK(buf_append(&bytes, "\2", 1) == DW_OK);
  for (unsigned i = 0; i < 2; i++) {
    const size_t start = bytes.len;
    CHECK(buf_append(&bytes, "", 1) == DW_OK && shard_map_encode(maps[i], &bytes) == DW_OK);
    bytes.data[start] = (uint8_t)(bytes.len - start - 1);
  }
  CHECK(buf_append(&bytes, (const uint8_t[]){(uint8_t)step->kind, (uint8_t)(step->name[0] - 'a'), 1}, 3) == DW_OK);
  seed("shard", name, &bytes);
  buf_free(&bytes);
}

/* The shard b joins the shard a, and takes a slot from it. Each step gives one seed. */
static void seed_steps(void) {
  static const enum shard_step_kind kinds[] = {SHARD_INIT,  SHARD_JOIN,  SHARD_LEARN,   SHARD_CLEANED, SHARD_PLAN,
                                               SHARD_BEGIN, SHARD_READY, SHARD_RELEASE, SHARD_RESOLVE};
  static struct shard_map maps[2];
  for (unsigned i = 0; i < sizeof kinds / sizeof *kinds; i++) {
    const bool on_b = kinds[i] != SHARD_INIT && kinds[i] != SHARD_LEARN && kinds[i] != SHARD_RELEASE;
    const struct shard_map *const pair[] = {&maps[on_b], &maps[!on_b]};
    const struct shard_step step = {kinds[i],    kinds[i] == SHARD_JOIN || kinds[i] == SHARD_RELEASE ? "b" : "a",
                                    "h:1",       .slots = &(struct slot_set){{1}},
                                    pair + 1,    i > 0,
                                    .attempt = 7};
    seed_maps((const char[]){'s', (char)('0' + i), 0}, pair, &step);
    CHECK(shard_map_step(&maps[on_b], &step, (struct shard_history){.cluster_id.b = {on_b}}, 7) == DW_OK);
    maps[on_b].is_confirmed = true;
  }
}

void seeds_shard(void) {
  seed_bytes("shard", "slots",
             "\0"
             "0-99,512,16383",
             15);
  seed_batch();
  seed_steps();
}
