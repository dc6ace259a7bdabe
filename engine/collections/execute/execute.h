/* Executes a dw_operation (dabbawal_operations.h), on an open collection or in log order. */
#ifndef DW_ENGINE_COLLECTIONS_EXECUTE_EXECUTE_H
#define DW_ENGINE_COLLECTIONS_EXECUTE_EXECUTE_H

#include "dabbawal_operations.h"
#include "engine/collections/collection.h"

/* One run of an operation. Set the first three members, zero the rest, and end it with execution_finish. */
struct execution {
  const dw_operation *op;
  uint64_t now_ms; /* for the IDs and delivery times of streams */
  bool discards;   /* the result's elements are not needed */

  bool existed; /* the key existed before the operation */
  bool changed; /* the collection must be saved. It is set before the first change, so it also holds after an error */
  uint64_t count;
  dw_stream_id id;
  struct buf elements, bytes; /* dw_elements without their pointers, and their names and values in turn */
};

enum operation_trait {
  OPERATION_WRITES = 1,
  OPERATION_CREATES = 2, /* it can store data that needs format 2 */
  OPERATION_TAKES = 4    /* it writes, and returns elements */
};
struct operation_spec {
  uint8_t type;   /* of the key; VALUE_BYTES for a change of the expiry time, which works on any type */
  uint8_t traits; /* of enum operation_trait */
  int (*run)(struct execution *, struct collection *);
  enum collection_operation saves_as, reverse_saves_as;
};

/* Returns DW_INVALID unless all arguments are valid. `call` names the public function. The functions below require a
 * valid operation. */
int operation_check(const char *call, const dw_operation *);
const struct operation_spec *operation_spec_of(const dw_operation *);

/* Runs an operation other than a change of the expiry time on a collection of its type, and saves nothing. */
int execute_on(struct execution *, struct collection *);
/* Opens the key, runs the operation and saves its changes. It discards the result of an earlier run. */
int execute_in(struct execution *, const struct keyspace *);
/* Frees the execution, and moves its result to *out unless that is NULL. Zeroes *out instead if `succeeded` is false.
 * It cannot fail, because the write may be committed by then. */
void execution_finish(struct execution *, bool succeeded, dw_result *out);

static inline struct slice slice_of(dw_bytes bytes) {
  return (struct slice){bytes.data, bytes.size};
}
static inline dw_bytes bytes_of(struct slice s) {
  return (dw_bytes){s.data, s.n};
}

/* ---- within this folder ---------------------------------------------------------------------------- */

int execution_emit(struct execution *, dw_element); /* copies the element into the result */

typedef int operation_fn(struct execution *, struct collection *);
operation_fn run_map_get, run_map_range, run_hash_put, run_set_add, run_map_remove;
operation_fn run_list_range, run_list_push, run_list_pop, run_list_remove, run_list_trim;
operation_fn run_zset_range, run_zset_add, run_zset_remove, run_zset_pop;
operation_fn run_stream_range, run_stream_add, run_stream_delete, run_stream_trim;
operation_fn run_group_create, run_group_read, run_group_claim, run_group_ack;
int run_expiry_change(struct execution *, const struct keyspace *); /* requires log order */

#endif
