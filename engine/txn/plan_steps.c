/* See plan_steps.h. A step is encoded as a struct step, its dw_elements, and then the bytes of the key, the group, the
 * consumer and each element's name and value. The pointers in the encoded structs mean nothing. */
#include "engine/txn/plan_steps.h"

#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "engine/commit/batch.h"
#include "wal/base/status.h"

struct step {
  size_t size;        /* of the whole encoding */
  uint32_t ops, adds; /* of the batch, before this step */
  dw_operation op;
  uint64_t now_ms, count;
  bool existed;
};

static size_t encoded_size(const dw_operation *op) {
  size_t n = sizeof(struct step) + op->key.size + op->group.size + op->consumer.size;
  for (size_t i = 0; i < op->element_count; i++)
    n += sizeof(dw_element) + op->elements[i].name.size + op->elements[i].value.size;
  return n;
}

int steps_reserve(dw_batch *b, const dw_operation *op) {
  struct plan *p = plan_of(b);
  const size_t size = encoded_size(op);
  if (!p) return DW_NO_MEMORY;
  if (p->steps.len + size > DW_MAX_BATCH_BYTES)
    return dw_fail(DW_INVALID, "the transaction's operations would exceed the size limit of %u bytes",
                   DW_MAX_BATCH_BYTES);
  return buf_reserve(&p->steps, size);
}

static void append(struct plan *p, dw_bytes bytes) {
  (void)append_slice(&p->steps, slice_of(bytes)); /* the space is reserved */
}

void steps_add(dw_batch *b, const struct execution *x) {
  const dw_operation *op = x->op;
  struct plan *p = b->plan;
  const struct step step = {encoded_size(op), b->ops, p->adds_n, *op, x->now_ms, x->count, x->existed};
  append(p, (dw_bytes){&step, sizeof step});
  append(p, (dw_bytes){op->elements, op->element_count * sizeof *op->elements});
  append(p, op->key);
  append(p, op->group);
  append(p, op->consumer);
  for (size_t i = 0; i < op->element_count; i++) {
    append(p, op->elements[i].name);
    append(p, op->elements[i].value);
  }
}

static const uint8_t *point_at(dw_bytes *bytes, const uint8_t *at) {
  bytes->data = at;
  return at + bytes->size;
}

/* Decodes a step without its elements. Returns where their bytes begin. */
static const uint8_t *decode(const uint8_t *at, struct step *s) {
  memcpy(s, at, sizeof *s);
  at = point_at(&s->op.key, at + sizeof *s + s->op.element_count * sizeof(dw_element));
  return point_at(&s->op.consumer, point_at(&s->op.group, at));
}

void steps_each_key(const struct plan *p, void (*visit)(void *, const void *, size_t), void *arg) {
  struct step s;
  for (size_t at = 0; at < p->steps.len; at += s.size) {
    (void)decode(p->steps.data + at, &s);
    visit(arg, s.op.key.data, s.op.key.size);
  }
}

int steps_check_token(const struct plan *p) {
  struct step s;
  for (size_t at = 0; p->has_token && at < p->steps.len; at += s.size) {
    (void)decode(p->steps.data + at, &s);
    if (operation_spec_of(&s.op)->traits & OPERATION_TAKES)
      return dw_fail(DW_INVALID, "a transaction that pops elements or delivers a group's entries cannot have a token, "
                                 "because a retry would return elements that it has not taken");
  }
  return DW_OK;
}

static int run(const uint8_t *encoded, const struct keyspace *k, struct plan_result *result) {
  struct step s;
  const uint8_t *bytes = decode(encoded, &s);
  const size_t size = s.op.element_count * sizeof(dw_element);
  dw_element *elements = malloc(size + 1);
  if (!elements) return dw_fail_nomem(size);
  s.op.elements = memcpy(elements, encoded + sizeof s, size);
  for (size_t i = 0; i < s.op.element_count; i++)
    bytes = point_at(&elements[i].value, point_at(&elements[i].name, bytes));
  struct execution x = {&s.op, s.now_ms, .discards = true};
  const int rc = execute_in(&x, k);
  free(elements);
  if (rc && rc != DW_NOT_FOUND) return rc;
  if (rc == DW_OK && x.existed == s.existed && x.count == s.count) return DW_OK;
  result->reads_changed = true;
  return dw_fail(DW_CONFLICT, "nothing was done: data that the transaction changes has expired since it was read");
}

int steps_apply(struct plan_own *own, uint32_t adds, dw_batch *out, struct plan_result *result) {
  const struct buf *steps = &own->plan->steps;
  int rc = DW_OK;
  for (struct step s; rc == DW_OK && own->steps_at < steps->len; own->steps_at += s.size) {
    const uint8_t *encoded = steps->data + own->steps_at;
    memcpy(&s, encoded, sizeof s);
    if (s.adds > adds) break;
    rc = plan_copy_own(own, s.ops, out);
    if (rc == DW_OK) rc = run(encoded, &(struct keyspace){.log = own->view, .out = out}, result);
  }
  return rc;
}
