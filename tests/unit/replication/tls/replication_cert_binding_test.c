/* Tests the binding of node ids to certificates against a simple table model, and which frames claim an id. */
#include <stdio.h>

#include "replication/tls/cert_binding.h"
#include "replication/protocol/claimed_id.h"
#include "tests/support/check_main.h"
#include "wal/base/status.h"

#define IDS 6u

static const struct cert_binding self = {1, CERT_NODE, "a"};
/* A client and a node of one name are two holders. */
static const struct cert_binding holders[] = {{0, CERT_NODE, "a"},   {0, CERT_NODE, "b"},   {0, CERT_NODE, "bb"},
                                              {0, CERT_CLIENT, "a"}, {0, CERT_CLIENT, "b"}, {0, CERT_CLIENT, "u"}};

static int claim(struct cert_bindings *b, struct cert_binding holder, uint64_t node_id) {
  holder.node_id = node_id;
  return cert_bindings_claim(b, &self, &holder);
}

static void restart(struct cert_bindings *b) {
  struct buf file = {0};
  ck_assert_int_eq(cert_bindings_encode(b, &file), DW_OK);
  cert_bindings_free(b);
  ck_assert_int_eq(cert_bindings_decode(file.data, file.len, b), DW_OK);
  buf_free(&file);
}

static unsigned draw(uint64_t *state, unsigned below) {
  *state = *state * 6364136223846793005ull + 1442695040888963407ull;
  return (unsigned)(*state >> 33) % below;
}

START_TEST(claims_forgetting_and_restarts_agree_with_the_model) {
  const struct cert_binding *model[IDS] = {[1] = &holders[0]};
  struct cert_bindings b = {0};
  uint64_t random = 22;
  for (int step = 0; step < 20000; step++) {
    const unsigned id = draw(&random, IDS), what = draw(&random, 10);
    const struct cert_binding *who = &holders[draw(&random, sizeof holders / sizeof *holders)], *had = model[id];
    const uint64_t before = b.changes;
    if (what == 0) {
      restart(&b);
    } else if (what < 3) {
      const bool was = had && id != self.node_id;
      if (cert_bindings_forget(&b, id) != was || (b.changes != before) != was)
        ck_abort_msg("step %d: forgetting id %u", step, id);
      if (was) model[id] = NULL;
    } else {
      const bool may = id && (!had || had == who || (had->kind == CERT_CLIENT && who->kind == CERT_NODE));
      if ((claim(&b, *who, id) == DW_OK) != may || (b.changes != before) != (may && had != who))
        ck_abort_msg("step %d: %s claims id %u, which %s has", step, who->name, id, had ? had->name : "nobody");
      if (may) model[id] = who;
    }
  }
  cert_bindings_free(&b);
}
END_TEST

START_TEST(who_claims_many_ids_pushes_out_only_its_own) {
  struct cert_bindings b = {0};
  ck_assert_int_eq(claim(&b, holders[1], 2), DW_OK);
  for (uint64_t id = 100; id < 100 + 2 * CERT_BINDINGS_PER_NAME; id++)
    ck_assert_int_eq(claim(&b, holders[2], id), DW_OK);
  ck_assert_int_eq(claim(&b, holders[2], 2), DW_LOCKED);
  ck_assert_int_eq(claim(&b, holders[1], 100 + CERT_BINDINGS_PER_NAME), DW_LOCKED);
  ck_assert_int_eq(claim(&b, holders[1], 99 + CERT_BINDINGS_PER_NAME), DW_OK);
  cert_bindings_free(&b);
}
END_TEST

START_TEST(clients_leave_room_for_nodes) {
  struct cert_bindings b = {0};
  uint64_t taken = 0;
  for (struct cert_binding who = {.kind = CERT_CLIENT};; who.kind = CERT_NODE) {
    do snprintf(who.name, sizeof who.name, "%u", (unsigned)taken / 100);
    while (claim(&b, who, 10 + taken) == DW_OK && ++taken <= CERT_BINDINGS_MAX);
    ck_assert_uint_eq(taken, who.kind == CERT_NODE ? CERT_BINDINGS_MAX : CERT_BINDINGS_MAX / 2);
    if (who.kind == CERT_NODE) break;
  }
  restart(&b);
  ck_assert_int_eq(claim(&b, holders[1], 10), DW_OK);
  cert_bindings_free(&b);
}
END_TEST

START_TEST(the_file_is_as_documented_and_no_changed_byte_passes) {
  static const uint8_t begins[] = {'D', 'W', 'B', 'O', 'U', 'N', 'D', '\n', 1, 0, 0, 0, 1, 0, 0,   0,   2, 1,
                                   0,   0,   0,   0,   0,   0,   1,   0,    0, 0, 0, 0, 0, 0, 'b', 'b', 0};
  struct cert_bindings b = {0}, other;
  struct buf file = {0};
  ck_assert_int_eq(claim(&b, holders[2], 258), DW_OK);
  ck_assert_int_eq(cert_bindings_encode(&b, &file), DW_OK);
  ck_assert_uint_eq(file.len, 104);
  ck_assert_mem_eq(file.data, begins, sizeof begins);
  for (size_t i = 0; i < file.len; file.data[i++] ^= 4) {
    file.data[i] ^= 4;
    ck_assert_int_eq(cert_bindings_decode(file.data, file.len, &other), DW_CORRUPT);
  }
  buf_free(&file), cert_bindings_free(&b);
}
END_TEST

static int note_claim(void *seen, enum msg_type type, uint64_t node_id) {
  *(uint32_t *)seen |= MSG_BIT(type);
  return node_id == 7 ? DW_OK : DW_LOCKED;
}

START_TEST(every_frame_that_names_its_sender_is_judged_however_it_is_cut) {
  const uint8_t body[100] = {0};
  struct buf stream = {0};
  for (unsigned type = 1; type < MSG_TYPES; type++)
    ck_assert_int_eq(msg_put(&stream, &(struct msg_sender){.node_id = 7}, type, body, type * 3 % 50), DW_OK);
  ck_assert_int_eq(msg_put(&stream, &(struct msg_sender){0}, MSG_REFUSE, body, 16), DW_OK);
  const size_t honest = stream.len;
  ck_assert_int_eq(msg_put(&stream, &(struct msg_sender){.node_id = 8}, MSG_FENCE, body, sizeof body), DW_OK);
  for (size_t step = 1; step < 200; step += 7) {
    struct claims c = {0};
    uint32_t seen = 0;
    size_t at = 0;
    while (at < stream.len &&
           !claims_scan(&c, stream.data + at, stream.len - at < step ? stream.len - at : step, note_claim, &seen))
      at += step;
    ck_assert(at + step > honest && at < honest + MSG_HEADER_BYTES);
    ck_assert_uint_eq(seen, MSG_BIT(MSG_HELLO) | MSG_BIT(MSG_WELCOME) | MSG_BIT(MSG_REFUSE) | MSG_BIT(MSG_FENCE) |
                                MSG_BIT(MSG_FENCED));
  }
  buf_free(&stream);
}
END_TEST

int main(void) {
  Suite *s = suite_create("bound_ids");
  TCase *c = tcase_create("rule");
  tcase_add_test(c, claims_forgetting_and_restarts_agree_with_the_model);
  tcase_add_test(c, who_claims_many_ids_pushes_out_only_its_own);
  tcase_add_test(c, clients_leave_room_for_nodes);
  tcase_add_test(c, the_file_is_as_documented_and_no_changed_byte_passes);
  tcase_add_test(c, every_frame_that_names_its_sender_is_judged_however_it_is_cut);
  suite_add_tcase(s, c);
  return check_main(s);
}
