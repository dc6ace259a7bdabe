/* See fetcher.h. */
#include "replication/stream/fetcher.h"

#include <stdlib.h>

typedef unsigned long long ull;

struct fetcher {
  struct fetcher_config cfg;
  struct peer_request q;
  struct wal_pos from; /* of the question; then behind the last block checked */
  dw_lsn upto;
  struct wal_block **blocks;
  size_t count;
};

static void drop_blocks(struct fetcher *f) {
  while (f->count) wal_block_unref(f->blocks[--f->count]);
  free(f->blocks);
  f->blocks = NULL;
}

int fetcher_create(const struct fetcher_config *cfg, struct fetcher **out) {
  struct fetcher *f = calloc(1, sizeof *f);
  if (!f) return dw_fail_nomem(sizeof *f);
  f->cfg = *cfg;
  if (!f->cfg.max_bytes || f->cfg.max_bytes > MSG_FETCH_BYTES) f->cfg.max_bytes = MSG_FETCH_BYTES;
  peer_request_init(&f->q, &cfg->cluster_id, MSG_FETCHED);
  *out = f;
  return DW_OK;
}

void fetcher_destroy(struct fetcher *f) {
  if (!f) return;
  drop_blocks(f);
  peer_request_free(&f->q);
  free(f);
}

void fetcher_ask(struct fetcher *f, const struct wal_pos *from, dw_lsn upto) {
  if (f->q.state != PEER_REQUEST_IDLE) return;
  struct msg_sender me = {.epoch = from->epoch, .node_id = f->cfg.node_id};
  struct msg_fetch m = {.version_min = MSG_VERSION_MIN,
                        .version_max = MSG_VERSION_MAX,
                        .max_bytes = f->cfg.max_bytes,
                        .cluster_id = f->cfg.cluster_id,
                        .node_id = f->cfg.node_id,
                        .id = ++f->q.id,
                        .from = *from,
                        .upto = upto,
                        .incarnation = f->cfg.incarnation};
  struct buf b = {0};
  f->from = *from;
  f->upto = upto;
  peer_request_put(&f->q, msg_put_fetch(&b, &me, &m), &b);
}

/* ---- the answer -------------------------------------------------------------------------------- */

static int take_block(struct fetcher *f, const uint8_t *bytes, size_t n) {
  struct wal_block *b;
  int rc = wal_block_parse(bytes, n, &b);
  if (rc) return rc;
  const struct block_header *h = &b->h;
  if (h->first_lsn != f->from.lsn + 1 || h->epoch < f->from.epoch || !block_chain_ok(b->bytes, &f->from.chain))
    rc = dw_fail(DW_DIVERGED,
                 "the peer sent a block at LSN %llu that does not continue the log after LSN %llu (wrong LSN, epoch or "
                 "chain hash): the two nodes' logs may have diverged",
                 (ull)h->first_lsn, (ull)f->from.lsn);
  else if (block_last_lsn(h) > f->upto)
    rc = dw_fail(DW_CORRUPT,
                 "the peer sent more WAL than the log repair asked for: it sent up to LSN %llu, but the request ended "
                 "at LSN %llu",
                 (ull)block_last_lsn(h), (ull)f->upto);
  if (rc) {
    wal_block_unref(b);
    return rc;
  }
  f->from = (struct wal_pos){block_last_lsn(h), h->epoch, h->chain};
  f->blocks[f->count++] = b;
  return DW_OK;
}

static int on_fetched(void *arg, const struct frame *frame) {
  struct fetcher *f = arg;
  struct msg_fetched m;
  int rc = msg_get_fetched(frame, &m);
  if (rc == DW_OK) rc = peer_request_check(&f->q, m.id, &m.cluster_id);
  if (rc) return rc;
  struct msg_blocks all = {.count = m.count, .blocks = m.blocks, .bytes = m.bytes};
  size_t off = 0;
  if (m.count && !(f->blocks = calloc(m.count, sizeof(struct wal_block *))))
    return dw_fail_nomem(m.count * sizeof(struct wal_block *));
  for (uint32_t i = 0; rc == DW_OK && i < m.count; i++) {
    const uint8_t *bytes;
    size_t n;
    rc = msg_blocks_next(&all, &off, &bytes, &n);
    if (rc == DW_OK) rc = take_block(f, bytes, n);
  }
  if (rc == DW_OK && off != m.bytes)
    rc = dw_fail(DW_CORRUPT, "invalid FETCHED message: extra bytes after the last block");
  if (rc == DW_OK) f->q.state = PEER_REQUEST_ANSWERED;
  return rc;
}

void fetcher_input(struct fetcher *f, const void *p, size_t n) {
  peer_request_input(&f->q, p, n, on_fetched, f);
  if (f->q.state == PEER_REQUEST_FAILED) drop_blocks(f);
}

void fetcher_eof(struct fetcher *f, const char *why) {
  peer_request_eof(
      &f->q,
      why && *why ? why : "the peer closed the connection without answering; its release may not support log repair");
  drop_blocks(f);
}

/* ---- for the driver ---------------------------------------------------------------------------- */

int fetcher_output(const struct fetcher *f, struct iovec *iov, int cap) {
  return outq_iov(&f->q.out, iov, cap);
}
void fetcher_drained(struct fetcher *f, size_t n) {
  outq_drained(&f->q.out, n);
}
enum peer_request_state fetcher_state(const struct fetcher *f) {
  return f->q.state;
}

void fetcher_take(struct fetcher *f, struct wal_block ***blocks, size_t *n) {
  *blocks = f->blocks;
  *n = f->count;
  f->blocks = NULL;
  f->count = 0;
  f->q.state = PEER_REQUEST_IDLE;
}

int fetcher_error(const struct fetcher *f, const char **text) {
  *text = f->q.text;
  return f->q.code;
}
