/* Reads any string as a HyperLogLog, also after repairing its header and its length. The last three bytes of the input
 * choose a register and a value to raise it to. */
#include "engine/collections/encoding.h"
#include "fuzz/support/fuzz.h"
#include "replication/server/resp/data_commands/hyperloglog.h"

#define HEADER_BYTES 16u
#define DENSE_BYTES 12304u

static void check_registers(const struct buf *string, const struct hll_registers *expected) {
  struct hll_registers found = {0};
  CHECK(hll_check(buf_slice(string)) == HLL_VALID);
  hll_unite(&found, buf_slice(string));
  CHECK(memcmp(&found, expected, sizeof found) == 0);
}

static void try_string(struct slice s, struct hll_register r) {
  struct hll_registers all = {0};
  struct buf string = {0};
  bool changed = false;
  if (hll_check(s) != HLL_VALID) return;
  hll_unite(&all, s);
  CHECK(hll_estimate(&all) <= INT64_MAX);
  CHECK(buf_append(&string, s.data, s.n) == DW_OK && hll_raise(&string, r, &changed) == DW_OK);
  CHECK(changed == (r.value > all.values[r.index]));
  if (changed) all.values[r.index] = r.value;
  check_registers(&string, &all);
  CHECK(hll_make_dense(&string) == DW_OK);
  check_registers(&string, &all);
  buf_free(&string);
}

/* Takes the input as runs, and adds a run of zeros for the registers that they leave. */
static void try_as_sparse(struct slice in, struct hll_register r) {
  struct buf s = {0};
  size_t registers = 0;
  for (size_t i = 0; i < in.n; i++) {
    const unsigned byte = in.data[i];
    const bool is_long = byte >> 6 == 1 && i + 1 < in.n;
    registers += 1 + (byte & 0x80 ? byte & 3 : is_long ? (byte & 63) << 8 | in.data[++i] : byte);
  }
  uint8_t rest[2];
  put_big_endian(rest, 0x4000 | (HLL_REGISTERS - 1 - registers) % HLL_REGISTERS, 2);
  const struct slice parts[] = {{hll_empty().data, HEADER_BYTES}, in, {rest, registers < HLL_REGISTERS ? 2 : 0}};
  CHECK(buf_splice(&s, 0, 0, parts, 3) == DW_OK);
  try_string(buf_slice(&s), r);
  buf_free(&s);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  if (size <= 3) return 0;
  const struct slice in = {data, size - 3};
  const struct hll_register r = {(unsigned)get_big_endian(data + in.n, 2) % HLL_REGISTERS, data[size - 1] % 64};
  uint8_t dense[DENSE_BYTES] = "HYLL";
  for (size_t i = HEADER_BYTES; i < DENSE_BYTES; i++) dense[i] = data[i % in.n];
  try_string((struct slice){data, size}, r);
  try_string((struct slice){dense, sizeof dense}, r);
  try_as_sparse(in, r);
  (void)hll_register_of(in);
  return 0;
}
