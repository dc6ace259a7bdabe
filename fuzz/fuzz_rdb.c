/* The payload of RESTORE. If the reader accepts a collection, then it also accepts what the writer makes of it, writing
 * that again gives the same bytes, and the collection can be turned into commands.
 * Input: an RDB type and a value. It is read both as Redis's and as Valkey's, and as libraries of functions. */
#include "engine/collections/encoding.h"
#include "fuzz/support/fuzz.h"
#include "replication/cli/load/load_value.h"
#include "replication/server/rdb/payload.h"
#include "replication/server/rdb/writer.h"
#include "replication/server/resp/functions/library_store.h"

static const struct slice key = {(const uint8_t *)"k", 1};

static int check_command(void *arg, const uint8_t *command, size_t n) {
  (void)arg;
  CHECK(n > 4 && command[0] == '*' && command[n - 1] == '\n');
  return DW_OK;
}

/* Reads a payload and writes its value as a new one. The collection is never saved, so it needs no store. */
static int convert(const uint8_t *payload, size_t n, struct rdb_writer *w) {
  struct collection c;
  struct buf string = {0};
  uint8_t *exact = exact_copy(payload, n);
  collection_init(&c, &(struct keyspace){0}, 0, key, VALUE_BYTES);
  const int rc = rdb_read_payload((struct slice){exact, n}, &c, &string);
  if (rc == DW_OK) {
    rdb_write_bytes(w, &(uint8_t){(uint8_t)rdb_type_of(&c)}, 1);
    if (c.type == VALUE_BYTES)
      rdb_write_string(w, (struct slice){string.data, string.len});
    else
      CHECK(rdb_write_collection(w, &c) == DW_OK && load_collection(&c, key, check_command, NULL) == DW_OK);
    CHECK(rdb_finish_payload(w) == DW_OK && rdb_payload_is_intact((struct slice){w->out.data, w->out.len}));
  }
  collection_close(&c);
  buf_free(&string);
  free(exact);
  return rc;
}

static void check(const uint8_t *data, size_t size, uint8_t version) {
  struct rdb_writer input = {0}, first = {0}, second = {0};
  rdb_write_bytes(&input, data, size);
  CHECK(rdb_write_bytes(&input, (const uint8_t[RDB_FOOTER_BYTES]){version}, RDB_FOOTER_BYTES) == DW_OK);
  const int rc = convert(input.out.data, input.out.len, &first);
  CHECK(rc == DW_OK || rc == DW_CORRUPT || rc == DW_UNSUPPORTED || rc == DW_INVALID);
  if (rc == DW_OK) {
    CHECK(convert(first.out.data, first.out.len, &second) == DW_OK);
    CHECK(first.out.len == second.out.len && memcmp(first.out.data, second.out.data, first.out.len) == 0);
  }
  buf_free(&input.out);
  buf_free(&first.out);
  buf_free(&second.out);
}

/* Reads the input as the payload of FUNCTION RESTORE, and as a stored library. */
static void check_libraries(struct slice input) {
  struct buf code = {0};
  struct slice name;
  struct library *library = NULL;
  struct library_set *set = NULL;
  for (struct slice rest = input; library_payload_next(&rest, &code) == DW_OK;)
    if (library_parse_header(buf_slice(&code), &name) == DW_OK) CHECK(name.n && library_body(buf_slice(&code)).n);
  if (library_create((char[SHA_DIGITS]){0}, input, &library) == DW_OK && library_set_create(&library, 1, &set) == DW_OK)
    CHECK(library_set_find(set, library->name) == library && set->function_count == library->function_count);
  library_set_release(set);
  library_release(library);
  buf_free(&code);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  check_libraries((struct slice){data, size});
  check(data, size, 14);
  if (size && data[0] >= 22) check(data, size, 80);
  return 0;
}
