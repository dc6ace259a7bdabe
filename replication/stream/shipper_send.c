/* What goes to the follower: blocks in frames, commit_lsn, checkpoint chunks. All of it stops while the output is full;
 * that is the whole of the flow control towards the socket. A rate limit delays only the reading of blocks and chunks,
 * so other messages never queue behind data that waits for it.
 */
#include <stdio.h>

#include "engine/role/roster.h"
#include "replication/protocol/pubsub_sharded.h"
#include "replication/stream/shipper_internal.h"

typedef unsigned long long ull;

/* ---- the rate limit ------------------------------------------------------------------------ */

void shipper_limit(struct shipper *s, struct rate_limit *limit) {
  if (s->caught_up) limit = NULL;
  if (s->limit && s->limit != limit) rate_limit_leave(s->limit, &s->share);
  s->limit = limit;
}

void ship_check_caught_up(struct shipper *s, bool at_end) {
  if (s->caught_up || (!at_end && s->sent.lsn < s->tail.lsn)) return;
  s->caught_up = true;
  shipper_limit(s, NULL);
}

bool shipper_caught_up(const struct shipper *s) {
  return s->caught_up;
}

bool shipper_is_limited(const struct shipper *s) {
  return s->share.debt > 0;
}

/* Charges what was queued since the output had `before` bytes, which is the size after compression. */
static void charge(struct shipper *s, size_t before) {
  if (s->limit) rate_limit_charge(s->limit, &s->share, s->out.bytes - before, s->now_ns);
}

/* ---- blocks -------------------------------------------------------------------------------- */

static void went_out(struct shipper *s, const struct wal_block *last) {
  s->sent = (struct wal_pos){block_last_lsn(&last->h), last->h.epoch, last->h.chain};
  if (s->commit > s->told_commit) s->told_commit = s->commit;
}

/* One frame of blocks [0, n), their bytes by reference. */
static int push_frame(struct shipper *s, struct wal_block **blocks, size_t n, size_t bytes) {
  uint8_t head[MSG_HEADER_BYTES + MSG_BLOCKS_PREFIX_BYTES];
  msg_blocks_head(&s->me, s->commit, (uint32_t)n, bytes, head);
  if (s->out.bytes == 0) s->out_ns = s->now_ns;
  int rc = outq_reserve(&s->out, n + 1);
  if (rc == DW_OK) rc = outq_push_copy(&s->out, head, sizeof head);
  for (size_t i = 0; rc == DW_OK && i < n; i++) rc = outq_push_block(&s->out, blocks[i]);
  if (rc) return rc;
  went_out(s, blocks[n - 1]);
  return DW_OK;
}

/* One frame of small blocks [0, n), packed: the better the more of them go together, and the more went before. */
static int push_pack(struct shipper *s, struct wal_block **blocks, size_t n) {
  struct msg_packed m = {.commit_lsn = s->commit, .count = (uint32_t)n, .chain = blocks[n - 1]->h.chain};
  struct buf b = {0};
  int rc = s->packer ? DW_OK : wal_packer_create(&s->packer);
  if (rc == DW_OK) rc = buf_reserve(&b, MSG_HEADER_BYTES + MSG_PACKED_PREFIX_BYTES);
  if (rc == DW_OK) b.len = MSG_HEADER_BYTES + MSG_PACKED_PREFIX_BYTES;
  if (rc == DW_OK) rc = wal_pack(s->packer, &s->sent, blocks, n, &b, &m.plain);
  if (rc == DW_OK) {
    msg_packed_head(&s->me, &m, &b);
    if (s->out.bytes == 0) s->out_ns = s->now_ns;
    rc = outq_push_buf(&s->out, &b);
  }
  buf_free(&b);
  if (rc == DW_OK) went_out(s, blocks[n - 1]);
  return rc;
}

/* Does the rate allow a pack now? It is paid for afterwards. */
static bool may_pack(const struct shipper *s) {
  return s->me.version >= MSG_VERSION_PACKED && s->pack_rate && s->pack_due_ns <= s->now_ns;
}

static void pay_pack(struct shipper *s, size_t bytes) {
  uint64_t from = s->now_ns > SHIP_PACK_BURST_NS ? s->now_ns - SHIP_PACK_BURST_NS : 0;
  if (s->pack_due_ns < from) s->pack_due_ns = from;
  s->pack_due_ns += bytes * 1000000000ull / s->pack_rate;
}

/* Runs of small blocks as packs, the others as they are: as many to a frame as fit its bounds, a bigger one alone. */
static int push_blocks(struct shipper *s, struct wal_block **blocks, size_t n) {
  for (size_t from = 0, i = 0; from < n; from = i) {
    bool pack = s->packing = may_pack(s) && wal_packs(blocks[from]);
    const size_t most = pack ? WAL_PACK_BYTES : MSG_BLOCKS_BATCH_BYTES;
    size_t bytes = 0;
    do {
      bytes += block_total_bytes(&blocks[i++]->h);
    } while (i < n && bytes + block_total_bytes(&blocks[i]->h) <= most &&
             wal_packs(blocks[i]) == wal_packs(blocks[from]));
    int rc = pack ? push_pack(s, blocks + from, i - from) : push_frame(s, blocks + from, i - from, bytes);
    if (rc) return rc;
    if (pack) pay_pack(s, bytes);
  }
  return DW_OK;
}

/* How many of them it can read; what begins behind them is kept for ship_refuse_unread. */
static size_t readable(struct shipper *s, struct wal_block **blocks, size_t n) {
  for (size_t i = 0; i < n; i++) {
    if (msg_can_read(&s->hello.formats, blocks[i]->h.version, blocks[i]->h.flags)) continue;
    s->unread = blocks[i]->h.first_lsn;
    s->unread_format = blocks[i]->h.version;
    s->unread_flags = blocks[i]->h.flags;
    s->unread_ns = s->now_ns;
    return i;
  }
  return n;
}

/* A REFUSE on the heels of blocks could make it drop them unwritten, and it would meet the same again next time. */
void ship_refuse_unread(struct shipper *s) {
  if (s->phase != SHIP_STREAMING || !s->unread) return;
  const bool has_all = s->said_durable != LSN_UNSAID && s->said_durable >= s->sent.lsn;
  if (!has_all && s->now_ns - s->unread_ns < ship_timeout_ns(s)) return;
  const struct format_gap gap = msg_format_gap(&s->hello.formats, s->unread_format, s->unread_flags);
  ship_end(s, DW_UNSUPPORTED, s->unread, true,
           "the log %s from LSN %llu on, but node %llu %s; upgrade that node. Its data is kept", gap.needs,
           (ull)s->unread, (ull)s->hello.node_id, gap.has);
}

int shipper_reads(const struct msg_hello *h, uint32_t format, uint32_t features, dw_lsn lsn) {
  if (msg_can_read(&h->formats, format, features)) return DW_OK;
  const struct format_gap gap = msg_format_gap(&h->formats, format, features);
  return dw_fail(DW_UNSUPPORTED, "the data at LSN %llu %s, but node %llu %s; upgrade that node. Its data is kept",
                 (ull)lsn, gap.needs, (ull)h->node_id, gap.has);
}

void shipper_blocks(struct shipper *s, int rc, struct wal_block **blocks, size_t n, bool at_end, bool live,
                    const char *text, uint64_t now_ns) {
  ship_clock(s, now_ns);
  s->read = ASK_NO;
  s->news_went = false;
  if (s->phase == SHIP_STREAMING) {
    if (rc) {
      ship_end(s, DW_CLOSED, 0, true, "the upstream node cannot read its log after LSN %llu: %s", (ull)s->sent.lsn,
               text ? text : dw_rc_name(rc));
    } else {
      const size_t fit = readable(s, blocks, n), before = s->out.bytes;
      if (fit && push_blocks(s, blocks, fit))
        ship_end(s, DW_NO_MEMORY, 0, false, "out of memory while sending log blocks");
      if (n && !at_end) s->want_log = true;
      charge(s, before);
      ship_check_caught_up(s, at_end);
      s->live = live && !s->unread && !s->limit; /* the log's cache can hold minutes of a limited stream */
      if (ship_open(s)) ship_set_state(s, s->live ? DW_PEER_STREAMING : DW_PEER_CATCHING_UP);
    }
  }
  for (size_t i = 0; i < n; i++) wal_block_unref(blocks[i]);
  shipper_tick(s, now_ns);
}

/* When no BLOCKS frame is about to carry it. */
void ship_tell_commit(struct shipper *s) {
  if (s->phase != SHIP_STREAMING || s->commit <= s->told_commit || ship_wants_log(s) || s->read != ASK_NO) return;
  if (s->out.bytes > SHIP_SMALL_BYTES) return;
  struct buf b = {0};
  if (msg_put_commit(&b, &s->me, s->commit))
    ship_end(s, DW_NO_MEMORY, 0, false, "out of memory for an outgoing replication message");
  else if (ship_push(s, &b))
    s->told_commit = s->commit;
}

/* Once for all changes while the output is full. */
void ship_tell_members(struct shipper *s) {
  if (!s->members_due || (s->phase != SHIP_STREAMING && s->phase != SHIP_BOOTSTRAPPING)) return;
  if (s->done_sent) return; /* the peer may be in its next handshake when this arrives */
  if (!s->hello.has_member || s->members->count == 0 || s->out.bytes > SHIP_SMALL_BYTES) return;
  struct buf b = {0};
  struct msg_members m = *s->members;
  for (uint32_t i = 0; i < m.count && !s->hello.member.settings.mode; i++)
    m.member[i].settings = (struct node_settings){0};
  const int rc = msg_put_members(&b, &s->me, &m, s->departed, &s->departed_sent);
  s->members_due = s->departed && s->departed_sent < s->departed->count;
  if (rc)
    ship_end(s, DW_NO_MEMORY, 0, false, "out of memory for an outgoing replication message");
  else
    ship_push(s, &b);
}

/* ---- news ---------------------------------------------------------------------------------- */

bool shipper_news(struct shipper *s, const struct pubsub_item *m) {
  if (pubsub_is_sharded(m) && !(s->hello.formats.features & PUBSUB_SHARDED_FEATURE)) return true;
  return s->phase != SHIP_STREAMING || !s->hello.news || pubsub_out_offer(&s->news, m);
}

/* One piece for each read of the log, so that neither starves the other; more only while nothing else is to be sent.
 * Without memory it waits. */
void ship_tell_news(struct shipper *s) {
  const bool idle = !s->out.bytes && !ship_wants_log(s) && s->read == ASK_NO;
  if (s->phase != SHIP_STREAMING || (s->news_went && !idle) || s->out.heap_bytes >= s->cfg.max_output_bytes) return;
  struct msg_news m = {0};
  struct buf b = {0};
  m.bytes = pubsub_out_piece(&s->news, &m.piece);
  if (!m.bytes || outq_reserve(&s->out, 1) || msg_put_news(&b, &s->me, &m)) return;
  ship_push(s, &b);
  pubsub_out_sent(&s->news, m.bytes);
  s->news_went = true;
}

/* ---- checkpoint ---------------------------------------------------------------------------- */

void shipper_checkpoint(struct shipper *s, int rc, struct ckpt_manifest *m, const char *text, uint64_t now_ns) {
  ship_clock(s, now_ns);
  s->make = ASK_NO;
  if (s->phase != SHIP_BOOTSTRAPPING) {
    if (rc == DW_OK) ckpt_manifest_free(m);
    return;
  }
  if (rc) {
    ship_end(s, DW_CLOSED, 0, true, "the upstream node cannot create a checkpoint for the follower: %s",
             text ? text : dw_rc_name(rc));
    shipper_tick(s, now_ns);
    return;
  }
  struct buf b = {0};
  rc = shipper_reads(&s->hello, m->format, m->features, m->pos.lsn);
  if (rc == DW_OK) rc = msg_put_ckpt_manifest(&b, &s->me, m);
  if (rc == DW_OK) {
    ship_log(s, DW_LOG_INFO, "sending a checkpoint at LSN %llu: %u files, %llu bytes", (ull)m->pos.lsn, m->count,
             (ull)m->total_bytes);
    rc = ckpt_sender_init(&s->ckpt, m);
    s->have_ckpt = rc == DW_OK;
    s->moved_ns = s->now_ns;
  }
  if (rc) {
    char why[MSG_TEXT_BYTES];
    dw_error_copy(why, sizeof why);
    ckpt_manifest_free(m);
    ship_end(s, rc, 0, true, "%s", why);
  } else {
    ship_push(s, &b);
  }
  buf_free(&b);
  shipper_tick(s, now_ns);
}

void shipper_chunk(struct shipper *s, int rc, const void *data, const char *text, uint64_t now_ns) {
  ship_clock(s, now_ns);
  s->chunk = ASK_NO;
  if (s->phase != SHIP_BOOTSTRAPPING || !s->have_ckpt) return;
  if (rc) {
    ship_end(s, DW_CLOSED, 0, true, "the upstream node cannot read its checkpoint: %s", text ? text : dw_rc_name(rc));
    shipper_tick(s, now_ns);
    return;
  }
  uint32_t file = 0, n = 0, skip = 0;
  uint64_t off = 0;
  if (ckpt_sender_next(&s->ckpt, &file, &off, &n) != CKPT_READ) return;
  ckpt_sender_read(&s->ckpt, data, n, &skip);
  s->moved_ns = s->now_ns;
  if (skip < n) {
    const uint8_t *p = (const uint8_t *)data + skip;
    struct buf b = {0};
    if (buf_reserve(&b, MSG_HEADER_BYTES + MSG_CHUNK_PREFIX_BYTES + n - skip)) {
      ship_end(s, DW_NO_MEMORY, 0, false, "out of memory while sending a checkpoint file");
    } else {
      msg_chunk_head(&s->me, file, off + skip, p, n - skip, b.data);
      memcpy(b.data + MSG_HEADER_BYTES + MSG_CHUNK_PREFIX_BYTES, p, n - skip);
      b.len = MSG_HEADER_BYTES + MSG_CHUNK_PREFIX_BYTES + n - skip;
      const size_t before = s->out.bytes;
      ship_push(s, &b);
      charge(s, before);
    }
  }
  shipper_tick(s, now_ns);
}

static int push_file_end(struct shipper *s) {
  struct msg_ckpt_file_end m = {.file = s->ckpt.file};
  struct buf b = {0};
  int rc = ckpt_sender_file_end(&s->ckpt, &m.hash);
  if (rc == DW_OK) rc = msg_put_ckpt_file_end(&b, &s->me, &m);
  if (rc == DW_OK) ship_push(s, &b);
  return rc;
}

static int push_done(struct shipper *s) {
  struct buf b = {0};
  int rc = msg_put_ckpt_done(&b, &s->me, &s->ckpt.manifest.id);
  if (rc == DW_OK) ship_push(s, &b);
  s->done_sent = true;
  return rc;
}

void ship_move_checkpoint(struct shipper *s) {
  while (s->phase == SHIP_BOOTSTRAPPING && s->have_ckpt && s->chunk == ASK_NO && !s->done_sent &&
         s->out.bytes < s->cfg.max_output_bytes) {
    uint32_t file, n;
    uint64_t off;
    int rc = DW_OK;
    switch (ckpt_sender_next(&s->ckpt, &file, &off, &n)) {
    case CKPT_WAIT: return;
    case CKPT_READ: s->chunk = ASK_WANTED; return;
    case CKPT_FILE_END: rc = push_file_end(s); break;
    case CKPT_DONE: rc = push_done(s); break;
    }
    if (rc) ship_end(s, DW_NO_MEMORY, 0, false, "out of memory while sending a checkpoint");
  }
}
