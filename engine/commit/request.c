/* See request.h. */
#include "engine/commit/request.h"

void request_list_init(struct request_list *l) {
  *l = (struct request_list){.tail = &l->head};
}

void request_list_push(struct request_list *l, struct write_request *r) {
  r->next = NULL;
  *l->tail = r;
  l->tail = &r->next;
  l->count++;
  l->bytes += r->body_bytes;
  l->deciding += r->decide != NULL;
}

void request_list_push_first(struct request_list *l, struct write_request *r) {
  struct request_list rest;
  request_list_take(&rest, l);
  request_list_push(l, r);
  request_list_join(l, &rest);
}

void request_list_insert(struct request_list *l, struct write_request *r) {
  struct write_request **p = &l->head;
  while (*p && (*p)->after <= r->after) p = &(*p)->next;
  struct write_request *behind = *p, **tail = l->tail;
  l->tail = p;
  request_list_push(l, r);
  if (!behind) return;
  r->next = behind;
  l->tail = tail;
}

static void left(struct request_list *l, const struct write_request *r) {
  l->count--;
  l->bytes -= r->body_bytes;
  l->deciding -= r->decide != NULL;
}

struct write_request *request_list_pop(struct request_list *l) {
  struct write_request *r = l->head;
  if (!r) return NULL;
  l->head = r->next;
  if (!l->head) l->tail = &l->head;
  left(l, r);
  return r;
}

bool request_list_remove(struct request_list *l, struct write_request *r) {
  for (struct write_request **p = &l->head; *p; p = &(*p)->next) {
    if (*p != r) continue;
    *p = r->next;
    if (!r->next) l->tail = p;
    left(l, r);
    return true;
  }
  return false;
}

void request_list_take(struct request_list *into, struct request_list *from) {
  *into = *from;
  if (!into->head) into->tail = &into->head;
  request_list_init(from);
}

void request_list_join(struct request_list *l, struct request_list *behind) {
  if (!behind->head) return;
  *l->tail = behind->head;
  l->tail = behind->tail;
  l->count += behind->count;
  l->bytes += behind->bytes;
  l->deciding += behind->deciding;
  request_list_init(behind);
}

/* With an error code, a nonzero LSN means that the write may be in the log. */
dw_lsn request_lsn(const struct write_request *r) {
  switch (r->rc) {
  case DW_OK:
  case DW_TIMEOUT:
  case DW_IO:
  case DW_CLOSED:
  case DW_FENCED: return r->lsn;
  default: return 0;
  }
}

/* A semi-sync write is answered when its block times out and degrades to async, so the request's own deadline is a
 * little later. That deadline is reached only if an earlier sync write is still waiting. */
#define SEMI_SYNC_GRACE_NS 500000000ull

uint64_t request_deadline(const struct write_request *r, uint64_t now) {
  return now + r->timeout_ns + (r->need.mode == DW_SEMI_SYNC ? SEMI_SYNC_GRACE_NS : 0);
}

void request_keep_error(struct write_request *r) {
  dw_error_copy(r->error, sizeof r->error);
  r->reason = dw_error_reason();
  r->slot = dw_error()->slot;
}

int request_result(const struct write_request *r) {
  if (r->rc == DW_OK) return DW_OK;
  const dw_lsn lsn = request_lsn(r);
  dw_fail_slot(dw_fail_reason(dw_fail(r->rc, "%s", r->error), r->reason), r->slot);
  return lsn ? dw_fail_in_doubt(r->rc, lsn) : r->rc;
}
