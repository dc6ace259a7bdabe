/* Message bodies: encode and decode, side by side so that they can be compared line by line.
 * replication/protocol/README.md has the same offsets as tables. Decoders trust nothing but the frame's checksum:
 * lengths fit, reserved bytes zero, enums known, what later versions appended passed over; what they can't judge (is
 * this LSN plausible?) is the state machines' business.
 */
#include <stdio.h>
#include <stdlib.h>

#include "replication/protocol/message.h"
#include "replication/protocol/node_name.h"

static int bad(const struct frame *f, const char *what) {
  return dw_fail(DW_CORRUPT, "invalid %s message: %s", msg_name(f->h.type), what);
}

static bool all_zero(const uint8_t *p, size_t n) {
  for (size_t i = 0; i < n; i++)
    if (p[i]) return false;
  return true;
}

/* Does the other side pass over what it does not know? */
static bool may_grow(const struct msg_sender *s) {
  return s->version >= MSG_VERSION_GROWS;
}
static void put_hash(uint8_t *p, const struct hash128 *h) {
  memcpy(p, h->b, 16);
}
static struct hash128 get_hash(const uint8_t *p) {
  struct hash128 h;
  memcpy(h.b, p, 16);
  return h;
}

/* Reads the formats and the feature sets, as far as the body contains them. An older node's body ends earlier. */
static int get_formats(const struct frame *f, size_t at, size_t features_at, struct msg_formats *m) {
  if (f->h.body_len < at + MSG_FORMATS_BYTES) return DW_OK;
  if (!msg_formats_decode(f->body + at, m)) return bad(f, "invalid data format numbers");
  if (f->h.body_len >= features_at + MSG_FEATURES_BYTES) msg_features_decode(f->body + features_at, m);
  return DW_OK;
}

/* HEARTBEAT and FENCED end with the features and the purged LSN. Returns how many of these bytes must be sent. */
#define PURGE_TAIL_BYTES (MSG_FEATURES_BYTES + 8)
static size_t put_purge_tail(const struct msg_formats *m, uint8_t p[PURGE_TAIL_BYTES]) {
  msg_features_encode(m, p);
  put_u64(p + MSG_FEATURES_BYTES, m->purged_lsn);
  return m->purged_lsn ? PURGE_TAIL_BYTES : m->features ? MSG_FEATURES_BYTES : 0;
}

static int get_formats_and_purge(const struct frame *f, size_t at, size_t features_at, struct msg_formats *m) {
  const int rc = get_formats(f, at, features_at, m);
  if (m->features & BLOCK_FEATURE_ERASURE && f->h.body_len >= features_at + PURGE_TAIL_BYTES)
    m->purged_lsn = get_u64(f->body + features_at + MSG_FEATURES_BYTES);
  return rc;
}

/* Bulk: how many bytes later versions put behind the prefix, which says it at `at`. */
static int get_growth(const struct frame *f, size_t prefix, size_t at, size_t *growth) {
  *growth = get_u16(f->body + at);
  return *growth <= f->h.body_len - prefix ? DW_OK : bad(f, "the extension is longer than the message");
}

/* Text that will be shown: control characters are a peer's attempt to forge log lines. */
static void printable(char *text) {
  for (; *text; text++)
    if ((unsigned char)*text < 0x20 || *text == 0x7f) *text = '?';
}

/* ---- HELLO --------------------------------------------------------------------------------- */

#define HELLO_FLAGS_AT (MSG_HELLO_BYTES + MSG_MEMBER_BYTES) /* behind the entry, which is zero if there is none */
#define HELLO_LONG_BYTES (HELLO_FLAGS_AT + 8u)
#define HELLO_SETTINGS_AT (HELLO_FLAGS_AT + 4u) /* not in the entry, where older nodes want zeros */
#define HELLO_EPOCHS_AT (HELLO_LONG_BYTES + 8u) /* behind their number */
#define HELLO_EPOCH_BYTES 24u
#define HELLO_ERASED_BYTES 16u
#define HELLO_REJOIN 1u
#define HELLO_HASHES 2u
#define HELLO_NEWS 4u
#define HELLO_DELAYED 8u

static size_t hello_name_at(const struct msg_hello *m) {
  return HELLO_EPOCHS_AT + m->epoch_count * HELLO_EPOCH_BYTES + MSG_FORMATS_BYTES;
}

static size_t hello_features_at(const struct msg_hello *m) {
  return hello_name_at(m) + DW_NAME_BYTES;
}

static size_t hello_erased_at(const struct msg_hello *m) {
  return hello_features_at(m) + MSG_FEATURES_BYTES;
}

static size_t hello_bytes(const struct msg_hello *m, uint32_t flags) {
  if (m->formats.features) return hello_erased_at(m) + (m->erased_ms ? HELLO_ERASED_BYTES + sizeof m->erasure_id : 0);
  if (m->member.name[0]) return hello_features_at(m);
  if (m->formats.reads) return hello_name_at(m);
  if (m->epoch_count) return HELLO_EPOCHS_AT + m->epoch_count * HELLO_EPOCH_BYTES;
  return flags || m->member.settings.mode ? HELLO_LONG_BYTES : m->has_member ? HELLO_FLAGS_AT : MSG_HELLO_BYTES;
}

int msg_put_hello(struct buf *b, const struct msg_sender *s, const struct msg_hello *m) {
  uint8_t p[HELLO_EPOCHS_AT + MSG_HELLO_EPOCHS * HELLO_EPOCH_BYTES + MSG_FORMATS_BYTES + DW_NAME_BYTES +
            MSG_FEATURES_BYTES + HELLO_ERASED_BYTES + sizeof m->erasure_id] = {0};
  uint32_t flags = (m->rejoin ? HELLO_REJOIN : 0) | (m->hashes ? HELLO_HASHES : 0) | (m->news ? HELLO_NEWS : 0);
  if (m->member.delayed) flags |= HELLO_DELAYED;
  put_u16(p, m->version_min);
  put_u16(p + 2, m->version_max);
  p[4] = m->role;
  put_hash(p + 8, &m->cluster_id);
  put_u64(p + 24, m->node_id);
  put_hash(p + 32, &m->incarnation);
  wal_pos_put(p + 48, &m->tail);
  wal_pos_put(p + 80, &m->applied);
  wal_pos_put(p + 112, &m->at);
  put_hash(p + 144, &m->resume);
  put_u32(p + 160, m->heartbeat_ms);
  memcpy(p + 168, m->region, strnlen(m->region, MSG_REGION_BYTES - 1));
  if (m->has_member) msg_member_encode(&m->member, p + MSG_HELLO_BYTES);
  memset(p + MSG_HELLO_BYTES + 9, 0, 3);
  if (m->has_member) msg_settings_encode(&m->member.settings, p + HELLO_SETTINGS_AT);
  put_u32(p + HELLO_FLAGS_AT, flags);
  put_u32(p + HELLO_LONG_BYTES, m->epoch_count);
  for (uint32_t i = 0; i < m->epoch_count; i++) {
    uint8_t *e = p + HELLO_EPOCHS_AT + i * HELLO_EPOCH_BYTES;
    put_u64(e, m->epochs[i].epoch);
    put_u64(e + 8, m->epochs[i].node_id);
    put_u64(e + 16, m->epochs[i].hash);
  }
  msg_formats_encode(&m->formats, p + HELLO_EPOCHS_AT + m->epoch_count * HELLO_EPOCH_BYTES);
  memcpy(p + hello_name_at(m), m->member.name, strnlen(m->member.name, DW_NAME_BYTES - 1));
  msg_features_encode(&m->formats, p + hello_features_at(m));
  put_u64(p + hello_erased_at(m), m->erased_ms);
  put_u64(p + hello_erased_at(m) + 8, m->erasure_age_ms);
  memcpy(p + hello_erased_at(m) + HELLO_ERASED_BYTES, &m->erasure_id, sizeof m->erasure_id);
  return msg_put(b, s, MSG_HELLO, p, hello_bytes(m, flags));
}

/* Of its log, so none is newer than that. */
static int get_epochs(const struct frame *f, struct msg_hello *m) {
  const uint8_t *p = f->body;
  if (f->h.body_len < HELLO_EPOCHS_AT) return DW_OK;
  m->epoch_count = get_u32(p + HELLO_LONG_BYTES);
  if (m->epoch_count > MSG_HELLO_EPOCHS || f->h.body_len < HELLO_EPOCHS_AT + m->epoch_count * HELLO_EPOCH_BYTES)
    return bad(f, "invalid number of epochs");
  uint64_t before = m->tail.epoch < UINT64_MAX ? m->tail.epoch + 1 : UINT64_MAX;
  for (uint32_t i = 0; i < m->epoch_count; i++) {
    const uint8_t *e = p + HELLO_EPOCHS_AT + i * HELLO_EPOCH_BYTES;
    m->epochs[i] = (struct msg_epoch){get_u64(e), get_u64(e + 8), get_u64(e + 16)};
    if (m->epochs[i].epoch == 0 || m->epochs[i].epoch >= before) return bad(f, "the epochs are out of order");
    before = m->epochs[i].epoch;
  }
  return DW_OK;
}

/* HELLO and FETCH begin with what their sender speaks: there in every version, and judged first. */
static int check_versions(const struct frame *f, uint16_t min, uint16_t max) {
  if (min == 0 || min > max) return bad(f, "invalid protocol version range");
  if (max < MSG_VERSION_MIN || min > MSG_VERSION_MAX)
    return dw_fail(
        DW_UNSUPPORTED,
        "no common protocol version: the connecting node supports %u to %u, and the listening node supports %u to %u",
        min, max, MSG_VERSION_MIN, MSG_VERSION_MAX);
  return DW_OK;
}

int msg_get_hello(const struct frame *f, struct msg_hello *m) {
  const uint8_t *p = f->body;
  *m = (struct msg_hello){.version_min = get_u16(p), .version_max = get_u16(p + 2)};
  int rc = check_versions(f, m->version_min, m->version_max);
  if (rc) return rc;
  m->role = p[4];
  m->cluster_id = get_hash(p + 8);
  m->node_id = get_u64(p + 24);
  m->incarnation = get_hash(p + 32);
  m->tail = wal_pos_get(p + 48);
  m->applied = wal_pos_get(p + 80);
  m->at = wal_pos_get(p + 112);
  m->resume = get_hash(p + 144);
  m->heartbeat_ms = get_u32(p + 160);
  memcpy(m->region, p + 168, MSG_REGION_BYTES);
  if (f->h.body_len >= HELLO_LONG_BYTES) { /* flags that we do not know are a later version's */
    m->rejoin = get_u32(p + HELLO_FLAGS_AT) & HELLO_REJOIN;
    m->hashes = get_u32(p + HELLO_FLAGS_AT) & HELLO_HASHES;
    m->news = get_u32(p + HELLO_FLAGS_AT) & HELLO_NEWS;
  }
  if (m->role != DW_PRIMARY && m->role != DW_FOLLOWER) return bad(f, "unknown role");
  if (!all_zero(p + 5, 3) || !all_zero(p + 164, 4)) return bad(f, "reserved bytes are not zero");
  if (m->node_id == 0 || m->node_id != f->h.sender)
    return bad(f, "the sender's node id is zero, or differs from the one in the frame header");
  if (hash128_zero(&m->incarnation)) return bad(f, "no incarnation id");
  if (m->heartbeat_ms == 0 || m->heartbeat_ms > MSG_MAX_HEARTBEAT_MS)
    return bad(f, "the sender's heartbeat interval is zero or too long");
  size_t region = strnlen(m->region, MSG_REGION_BYTES);
  if (region == MSG_REGION_BYTES) return bad(f, "region is not terminated");
  if (!all_zero(p + 168 + region, MSG_REGION_BYTES - region)) return bad(f, "nonzero bytes after the region name");
  if (m->applied.lsn > m->tail.lsn || m->at.lsn > m->tail.lsn)
    return bad(f, "a position is past the end of the sender's log");
  if (m->applied.epoch > m->tail.epoch || m->at.epoch > m->tail.epoch)
    return bad(f, "a position has a newer epoch than the end of the sender's log");
  if (hash128_zero(&m->cluster_id) && m->tail.lsn) return bad(f, "the sender has a log but no cluster id");
  if ((rc = get_epochs(f, m)) ||
      (rc = get_formats(f, hello_name_at(m) - MSG_FORMATS_BYTES, hello_features_at(m), &m->formats)))
    return rc;
  if (m->formats.features & BLOCK_FEATURE_ERASURE && f->h.body_len >= hello_erased_at(m) + HELLO_ERASED_BYTES) {
    m->erased_ms = get_u64(p + hello_erased_at(m));
    m->erasure_age_ms = m->erased_ms ? get_u64(p + hello_erased_at(m) + 8) : 0;
    const size_t id_at = hello_erased_at(m) + HELLO_ERASED_BYTES;
    if (m->erased_ms && f->h.body_len >= id_at + sizeof m->erasure_id)
      memcpy(&m->erasure_id, p + id_at, sizeof m->erasure_id);
  }
  printable(m->region);
  m->has_member = f->h.body_len >= HELLO_FLAGS_AT && !all_zero(p + MSG_HELLO_BYTES, MSG_MEMBER_BYTES);
  if (!m->has_member) return DW_OK;
  rc = msg_member_decode(p + MSG_HELLO_BYTES, &m->member);
  if (rc) return dw_fail_prefix(rc, "HELLO");
  m->member.formats = m->formats;
  if (f->h.body_len >= hello_name_at(m) + DW_NAME_BYTES) node_name_decode(p + hello_name_at(m), m->member.name);
  m->member.delayed = f->h.body_len >= HELLO_LONG_BYTES && get_u32(p + HELLO_FLAGS_AT) & HELLO_DELAYED;
  if (m->member.settings.mode)
    return bad(f, "the replication settings in the sender's member entry must be zero in this message");
  if (f->h.body_len >= HELLO_LONG_BYTES && !msg_settings_decode(p + HELLO_SETTINGS_AT, &m->member.settings))
    return bad(f, "invalid replication settings");
  return m->member.node_id == m->node_id ? DW_OK
                                         : bad(f, "the node id in the sender's member entry is not the sender's");
}

/* ---- WELCOME ------------------------------------------------------------------------------- */

#define WELCOME_BYTES 104u

int msg_put_welcome(struct buf *b, const struct msg_sender *s, const struct msg_welcome *m) {
  uint8_t p[WELCOME_BYTES] = {0};
  put_u16(p, m->version);
  p[2] = m->follows;
  p[3] = m->role;
  put_u32(p + 4, m->heartbeat_ms);
  put_hash(p + 8, &m->cluster_id);
  put_u64(p + 24, m->node_id);
  put_hash(p + 32, &m->incarnation);
  put_u64(p + 48, m->epoch);
  put_u64(p + 56, m->commit_lsn);
  put_u64(p + 64, m->tail_lsn);
  wal_pos_put(p + 72, &m->pos);
  return msg_put(b, s, MSG_WELCOME, p, sizeof p);
}

int msg_get_welcome(const struct frame *f, struct msg_welcome *m) {
  const uint8_t *p = f->body;
  *m = (struct msg_welcome){.version = get_u16(p),
                            .follows = p[2],
                            .role = p[3],
                            .heartbeat_ms = get_u32(p + 4),
                            .cluster_id = get_hash(p + 8),
                            .node_id = get_u64(p + 24),
                            .incarnation = get_hash(p + 32),
                            .epoch = get_u64(p + 48),
                            .commit_lsn = get_u64(p + 56),
                            .tail_lsn = get_u64(p + 64),
                            .pos = wal_pos_get(p + 72)};
  if (m->version < MSG_VERSION_MIN || m->version > MSG_VERSION_MAX)
    return dw_fail(DW_UNSUPPORTED,
                   "the upstream node chose protocol version %u in WELCOME, which this node does not support",
                   m->version);
  if (m->follows < FOLLOWS_STREAM || m->follows > FOLLOWS_BOOTSTRAP) return bad(f, "unknown resume mode");
  if (m->role != DW_PRIMARY && m->role != DW_FOLLOWER) return bad(f, "unknown role");
  if (m->heartbeat_ms == 0 || m->heartbeat_ms > MSG_MAX_HEARTBEAT_MS)
    return bad(f, "the sender's heartbeat interval is zero or too long");
  if (hash128_zero(&m->cluster_id)) return bad(f, "no cluster id");
  if (m->node_id == 0 || m->node_id != f->h.sender)
    return bad(f, "the sender's node id is zero, or differs from the one in the frame header");
  if (m->epoch != f->h.epoch) return bad(f, "the epoch differs from the frame header");
  if (m->pos.lsn > m->tail_lsn) return bad(f, "the position is past the end of the sender's log");
  return DW_OK;
}

/* ---- REFUSE -------------------------------------------------------------------------------- */

int msg_put_refuse(struct buf *b, const struct msg_sender *s, const struct msg_refuse *m) {
  uint8_t p[16 + MSG_TEXT_BYTES + MSG_REMOVAL_BYTES] = {0};
  size_t n = strnlen(m->text, MSG_TEXT_BYTES);
  put_u16(p, m->code);
  put_u32(p + 4, (uint32_t)n);
  put_u64(p + 8, m->lsn);
  memcpy(p + 16, m->text, n);
  put_hash(p + 16 + n, &m->removal.cluster_id);
  put_u64(p + 32 + n, m->removal.node_id);
  put_hash(p + 40 + n, &m->removal.incarnation);
  return msg_put(b, s, MSG_REFUSE, p, 16 + n + (may_grow(s) && m->removal.node_id ? MSG_REMOVAL_BYTES : 0));
}

int msg_get_refuse(const struct frame *f, struct msg_refuse *m) {
  const uint8_t *p = f->body;
  *m = (struct msg_refuse){.code = get_u16(p), .lsn = get_u64(p + 8)};
  uint32_t n = get_u32(p + 4);
  if (m->code == DW_OK || m->code > DW_FENCED) return bad(f, "unknown error code");
  if (!all_zero(p + 2, 2)) return bad(f, "reserved bytes are not zero");
  if (n > MSG_TEXT_BYTES || n > f->h.body_len - 16) return bad(f, "invalid text length");
  memcpy(m->text, p + 16, n);
  m->text[n] = 0;
  if (strlen(m->text) != n) return bad(f, "NUL in the text");
  printable(m->text);
  if (m->code == DW_INVALID && f->h.body_len >= 16 + n + MSG_REMOVAL_BYTES)
    m->removal = (struct msg_removal){get_hash(p + 16 + n), get_u64(p + 32 + n), get_hash(p + 40 + n)};
  return DW_OK;
}

/* ---- streaming ----------------------------------------------------------------------------- */

int msg_get_blocks(const struct frame *f, struct msg_blocks *m) {
  const uint8_t *p = f->body;
  size_t growth;
  int rc = get_growth(f, MSG_BLOCKS_PREFIX_BYTES, MSG_BLOCKS_GROWS_AT, &growth);
  if (rc) return rc;
  *m = (struct msg_blocks){.commit_lsn = get_u64(p),
                           .count = get_u32(p + 8),
                           .blocks = p + MSG_BLOCKS_PREFIX_BYTES + growth,
                           .bytes = f->h.body_len - MSG_BLOCKS_PREFIX_BYTES - growth};
  if (get_u16(p + 14) != 0) return bad(f, "reserved bytes are not zero");
  if (m->count == 0 || m->count > m->bytes / WAL_BLOCK_HEADER_BYTES) return bad(f, "invalid number of blocks");
  return DW_OK;
}

int msg_get_packed(const struct frame *f, struct msg_packed *m) {
  const uint8_t *p = f->body;
  size_t growth;
  int rc = get_growth(f, MSG_PACKED_PREFIX_BYTES, MSG_PACKED_GROWS_AT, &growth);
  if (rc) return rc;
  *m = (struct msg_packed){.commit_lsn = get_u64(p),
                           .count = get_u16(p + 8),
                           .plain = get_u32(p + 12),
                           .chain = get_hash(p + 16),
                           .pack = p + MSG_PACKED_PREFIX_BYTES + growth,
                           .bytes = f->h.body_len - MSG_PACKED_PREFIX_BYTES - growth};
  if (m->count == 0 || m->count > WAL_PACK_BLOCKS) return bad(f, "invalid number of blocks");
  if (m->plain > WAL_PACK_BYTES) return bad(f, "invalid uncompressed size");
  return DW_OK;
}

int msg_blocks_next(const struct msg_blocks *m, size_t *off, const uint8_t **block, size_t *n) {
  size_t left = m->bytes - *off;
  if (left < WAL_BLOCK_HEADER_BYTES) return dw_fail(DW_CORRUPT, "invalid BLOCKS message: a block is truncated");
  struct block_header h;
  int rc = block_header_decode(m->blocks + *off, &h);
  if (rc) return dw_fail_prefix(rc, "BLOCKS");
  size_t bytes = block_total_bytes(&h);
  if (bytes > left)
    return dw_fail(DW_CORRUPT, "invalid BLOCKS message: the block at LSN %llu is truncated",
                   (unsigned long long)h.first_lsn);
  *block = m->blocks + *off;
  *n = bytes;
  *off += bytes;
  return DW_OK;
}

int msg_put_commit(struct buf *b, const struct msg_sender *s, dw_lsn commit_lsn) {
  uint8_t p[8];
  put_u64(p, commit_lsn);
  return msg_put(b, s, MSG_COMMIT, p, sizeof p);
}
int msg_get_commit(const struct frame *f, dw_lsn *commit_lsn) {
  *commit_lsn = get_u64(f->body);
  return DW_OK;
}

int msg_put_ack(struct buf *b, const struct msg_sender *s, const struct msg_ack *m) {
  uint8_t p[32];
  put_u64(p, m->received);
  put_u64(p + 8, m->durable);
  put_u64(p + 16, m->applied);
  put_u64(p + 24, m->staleness_ms);
  return msg_put(b, s, MSG_ACK, p, sizeof p);
}
int msg_get_ack(const struct frame *f, struct msg_ack *m) {
  const uint8_t *p = f->body;
  *m = (struct msg_ack){get_u64(p), get_u64(p + 8), get_u64(p + 16), get_u64(p + 24)};
  return DW_OK;
}

int msg_put_probe(struct buf *b, const struct msg_sender *s, const struct msg_probe *m) {
  uint8_t p[56] = {0};
  put_u64(p, m->id);
  put_u64(p + 8, m->mono_ns);
  p[16] = m->hops;
  put_u64(p + 24, m->wall_ns);
  put_u64(p + 32, m->stall.disk_ns);
  put_u64(p + 40, m->stall.apply_ns);
  put_u64(p + 48, m->round_trip_ns);
  const size_t grown = m->stall.told ? (m->round_trip_ns ? sizeof p : 48) : m->wall_ns ? 32 : 24;
  return msg_put(b, s, MSG_PROBE, p, may_grow(s) ? grown : 24);
}
int msg_get_probe(const struct frame *f, struct msg_probe *m) {
  const uint8_t *p = f->body;
  *m = (struct msg_probe){.id = get_u64(p), .mono_ns = get_u64(p + 8), .hops = p[16]};
  if (!all_zero(p + 17, 7)) return bad(f, "reserved bytes are not zero");
  if (f->h.body_len >= 32) m->wall_ns = get_u64(p + 24);
  if (f->h.body_len >= 48) m->stall = (struct stall_totals){true, get_u64(p + 32), get_u64(p + 40)};
  if (f->h.body_len >= 56) m->round_trip_ns = get_u64(p + 48);
  return DW_OK;
}

int msg_put_probe_answer(struct buf *b, const struct msg_sender *s, const struct msg_probe_answer *m) {
  uint8_t p[48];
  put_u64(p, m->id);
  put_u64(p + 8, m->mono_ns);
  put_u64(p + 16, m->commit_lsn);
  put_u64(p + 24, m->clock.node_id);
  put_u64(p + 32, m->clock.wall_ns);
  put_u64(p + 40, m->clock.log_ns);
  return msg_put(b, s, MSG_PROBE_ANSWER, p,
                 !may_grow(s)       ? 24
                 : m->clock.log_ns  ? sizeof p
                 : m->clock.wall_ns ? 40
                                    : 24);
}
int msg_get_probe_answer(const struct frame *f, struct msg_probe_answer *m) {
  const uint8_t *p = f->body;
  *m = (struct msg_probe_answer){.id = get_u64(p), .mono_ns = get_u64(p + 8), .commit_lsn = get_u64(p + 16)};
  if (f->h.body_len >= 40) m->clock = (struct msg_clock){get_u64(p + 24), get_u64(p + 32), 0};
  if (f->h.body_len >= 48) m->clock.log_ns = get_u64(p + 40);
  return DW_OK;
}

int msg_put_heartbeat(struct buf *b, const struct msg_sender *s, const struct msg_heartbeat *m) {
  uint8_t p[24 + ANCHORS_MAX * ANCHOR_BYTES + PURGE_TAIL_BYTES];
  const size_t anchors = (size_t)m->anchor_count * ANCHOR_BYTES;
  put_u64(p, m->commit_lsn);
  put_u64(p + 8, m->tail_lsn);
  msg_formats_encode(&m->formats, p + 16);
  put_u32(p + 20, m->anchor_count);
  if (anchors) memcpy(p + 24, m->anchors, anchors);
  const size_t tail = anchors + put_purge_tail(&m->formats, p + 24 + anchors);
  return msg_put(b, s, MSG_HEARTBEAT, p, !may_grow(s) || !m->formats.reads ? 16 : tail ? 24 + tail : 20);
}
int msg_get_heartbeat(const struct frame *f, struct msg_heartbeat *m) {
  *m = (struct msg_heartbeat){.commit_lsn = get_u64(f->body), .tail_lsn = get_u64(f->body + 8)};
  const uint32_t count = f->h.body_len < 24 ? 0 : get_u32(f->body + 20);
  if (count && count <= ANCHORS_MAX && count * ANCHOR_BYTES <= f->h.body_len - 24)
    m->anchor_count = count, m->anchors = f->body + 24;
  const size_t features_at = 24 + (count <= ANCHORS_MAX ? count * ANCHOR_BYTES : f->h.body_len);
  return get_formats_and_purge(f, 16, features_at, &m->formats);
}

/* ---- fetching blocks ----------------------------------------------------------------------- */

#define FETCH_BYTES 88u /* without what later versions appended */

int msg_put_fetch(struct buf *b, const struct msg_sender *s, const struct msg_fetch *m) {
  uint8_t p[FETCH_BYTES + 16] = {0};
  put_u16(p, m->version_min);
  put_u16(p + 2, m->version_max);
  put_u32(p + 4, m->max_bytes);
  put_hash(p + 8, &m->cluster_id);
  put_u64(p + 24, m->node_id);
  put_u64(p + 32, m->id);
  wal_pos_put(p + 40, &m->from);
  put_u64(p + 72, m->upto);
  put_hash(p + FETCH_BYTES, &m->incarnation);
  return msg_put(b, s, MSG_FETCH, p, hash128_zero(&m->incarnation) ? FETCH_BYTES : sizeof p);
}

int msg_get_fetch(const struct frame *f, struct msg_fetch *m) {
  const uint8_t *p = f->body;
  *m = (struct msg_fetch){.version_min = get_u16(p), .version_max = get_u16(p + 2)};
  int rc = check_versions(f, m->version_min, m->version_max);
  if (rc) return rc;
  m->max_bytes = get_u32(p + 4);
  m->cluster_id = get_hash(p + 8);
  m->node_id = get_u64(p + 24);
  m->id = get_u64(p + 32);
  m->from = wal_pos_get(p + 40);
  m->upto = get_u64(p + 72);
  if (f->h.body_len >= FETCH_BYTES + 16) m->incarnation = get_hash(p + FETCH_BYTES);
  if (!all_zero(p + 80, 8)) return bad(f, "reserved bytes are not zero");
  if (hash128_zero(&m->cluster_id)) return bad(f, "no cluster id");
  if (m->node_id == 0 || m->node_id != f->h.sender)
    return bad(f, "the sender's node id is zero, or differs from the one in the frame header");
  if (m->id == 0) return bad(f, "the request id is zero");
  if (m->upto < m->from.lsn) return bad(f, "the LSN range ends before it begins");
  return DW_OK;
}

int msg_get_fetched(const struct frame *f, struct msg_fetched *m) {
  const uint8_t *p = f->body;
  size_t growth;
  int rc = get_growth(f, MSG_FETCHED_PREFIX_BYTES, MSG_FETCHED_GROWS_AT, &growth);
  if (rc) return rc;
  *m = (struct msg_fetched){.version = get_u16(p),
                            .count = get_u32(p + 4),
                            .id = get_u64(p + 8),
                            .cluster_id = get_hash(p + 16),
                            .blocks = p + MSG_FETCHED_PREFIX_BYTES + growth,
                            .bytes = f->h.body_len - MSG_FETCHED_PREFIX_BYTES - growth};
  if (m->version < MSG_VERSION_MIN || m->version > MSG_VERSION_MAX)
    return dw_fail(DW_UNSUPPORTED, "the peer chose protocol version %u in FETCHED, which this node does not support",
                   m->version);
  if (!all_zero(p + 32, 16)) return bad(f, "reserved bytes are not zero");
  if (m->count > m->bytes / WAL_BLOCK_HEADER_BYTES || (m->count == 0 && m->bytes))
    return bad(f, "invalid number of blocks");
  return DW_OK;
}

/* ---- promises ------------------------------------------------------------------------------ */

static void put_text(uint8_t *p, const char *text, size_t cap) {
  memcpy(p, text, strnlen(text, cap - 1));
}
static bool get_text(const uint8_t *p, char *out, size_t cap) {
  if (p[cap - 1] != 0) return false;
  memcpy(out, p, cap);
  size_t n = strlen(out);
  printable(out);
  return all_zero(p + n, cap - n);
}

#define FENCE_BYTES 160u /* without what later versions appended */
#define FENCE_INCARNATION_AT (FENCE_BYTES + 8 + MSG_FORMATS_BYTES)
#define FENCE_FEATURES_AT (FENCE_INCARNATION_AT + 16)
#define FENCE_TAKE_OVER_AT (FENCE_FEATURES_AT + MSG_FEATURES_BYTES)

static size_t fence_bytes(const struct msg_fence *m) {
  if (m->take_over_ms) return FENCE_TAKE_OVER_AT + 4;
  if (m->formats.features) return FENCE_TAKE_OVER_AT;
  if (!hash128_zero(&m->incarnation)) return FENCE_FEATURES_AT;
  if (m->formats.reads) return FENCE_INCARNATION_AT;
  return m->epoch_hash ? FENCE_BYTES + 8 : FENCE_BYTES;
}

int msg_put_fence(struct buf *b, const struct msg_sender *s, const struct msg_fence *m) {
  uint8_t p[FENCE_TAKE_OVER_AT + 4] = {0};
  put_u16(p, m->version_min);
  put_u16(p + 2, m->version_max);
  p[4] = m->what;
  p[5] = m->force;
  put_hash(p + 8, &m->cluster_id);
  put_u64(p + 24, m->node_id);
  put_u64(p + 32, m->id);
  put_u64(p + 40, m->epoch);
  put_text(p + 48, m->address, MSG_ADDRESS_BYTES);
  wal_pos_put(p + 112, &m->durable);
  put_u64(p + FENCE_BYTES, m->epoch_hash);
  msg_formats_encode(&m->formats, p + FENCE_BYTES + 8);
  put_hash(p + FENCE_INCARNATION_AT, &m->incarnation);
  msg_features_encode(&m->formats, p + FENCE_FEATURES_AT);
  put_u32(p + FENCE_TAKE_OVER_AT, m->take_over_ms);
  return msg_put(b, s, MSG_FENCE, p, fence_bytes(m));
}

int msg_get_fence(const struct frame *f, struct msg_fence *m) {
  const uint8_t *p = f->body;
  *m = (struct msg_fence){.version_min = get_u16(p), .version_max = get_u16(p + 2)};
  int rc = check_versions(f, m->version_min, m->version_max);
  if (rc) return rc;
  m->what = p[4];
  m->force = p[5] & 1;
  m->cluster_id = get_hash(p + 8);
  m->node_id = get_u64(p + 24);
  m->id = get_u64(p + 32);
  m->epoch = get_u64(p + 40);
  m->durable = wal_pos_get(p + 112);
  if (f->h.body_len >= FENCE_BYTES + 8) m->epoch_hash = get_u64(p + FENCE_BYTES);
  if (f->h.body_len >= FENCE_INCARNATION_AT + 16) m->incarnation = get_hash(p + FENCE_INCARNATION_AT);
  if (f->h.body_len >= FENCE_TAKE_OVER_AT + 4 && m->what == FENCE_ASK)
    m->take_over_ms = get_u32(p + FENCE_TAKE_OVER_AT);
  if (p[5] > 1 || !all_zero(p + 6, 2) || !all_zero(p + 144, 16)) return bad(f, "reserved bytes are not zero");
  if (!get_text(p + 48, m->address, MSG_ADDRESS_BYTES)) return bad(f, "the address is not terminated");
  if (m->what > FENCE_PAUSE) return bad(f, "unknown request type");
  if (hash128_zero(&m->cluster_id)) return bad(f, "no cluster id");
  if (m->node_id == 0 || m->node_id != f->h.sender)
    return bad(f, "the sender's node id is zero, or differs from the one in the frame header");
  if (m->id == 0) return bad(f, "the request id is zero");
  if ((m->what == FENCE_ASK || m->what == FENCE_PAUSE) != (m->epoch == 0))
    return bad(f, "the epoch is missing, or not allowed for this request type");
  return get_formats(f, FENCE_BYTES + 8, FENCE_FEATURES_AT, &m->formats);
}

int msg_put_fenced(struct buf *b, const struct msg_sender *s, const struct msg_fenced *m) {
  uint8_t p[216 + MSG_TEXT_BYTES + MSG_FORMATS_BYTES + PURGE_TAIL_BYTES] = {0};
  size_t n = strnlen(m->text, MSG_TEXT_BYTES);
  put_u16(p, m->version);
  p[2] = m->verdict;
  p[3] = m->role;
  p[4] = (uint8_t)((m->fenced ? 1 : 0) | (m->has_data ? 2 : 0) | (m->writing ? 4 : 0));
  put_u32(p + 8, m->priority);
  put_u32(p + 12, (uint32_t)n);
  put_hash(p + 16, &m->cluster_id);
  put_u64(p + 32, m->node_id);
  put_hash(p + 40, &m->incarnation);
  put_u64(p + 56, m->id);
  put_u64(p + 64, m->promised_epoch);
  put_u64(p + 72, m->promised_node);
  wal_pos_put(p + 80, &m->durable);
  put_u64(p + 112, m->commit_lsn);
  put_u64(p + 120, m->applied_lsn);
  put_u64(p + 128, m->staleness_ms);
  put_text(p + 136, m->primary, MSG_ADDRESS_BYTES);
  memcpy(p + 216, m->text, n);
  msg_formats_encode(&m->formats, p + 216 + n);
  const size_t tail = MSG_FORMATS_BYTES + put_purge_tail(&m->formats, p + 216 + n + MSG_FORMATS_BYTES);
  return msg_put(b, s, MSG_FENCED, p, 216 + n + (may_grow(s) && m->formats.reads ? tail : 0));
}

int msg_get_fenced(const struct frame *f, struct msg_fenced *m) {
  const uint8_t *p = f->body;
  *m = (struct msg_fenced){.version = get_u16(p),
                           .verdict = p[2],
                           .role = p[3],
                           .fenced = p[4] & 1,
                           .has_data = p[4] & 2,
                           .writing = p[4] & 4,
                           .priority = get_u32(p + 8),
                           .cluster_id = get_hash(p + 16),
                           .node_id = get_u64(p + 32),
                           .incarnation = get_hash(p + 40),
                           .id = get_u64(p + 56),
                           .promised_epoch = get_u64(p + 64),
                           .promised_node = get_u64(p + 72),
                           .durable = wal_pos_get(p + 80),
                           .commit_lsn = get_u64(p + 112),
                           .applied_lsn = get_u64(p + 120),
                           .staleness_ms = get_u64(p + 128)};
  size_t n = get_u32(p + 12);
  if (m->version < MSG_VERSION_MIN || m->version > MSG_VERSION_MAX)
    return dw_fail(DW_UNSUPPORTED, "the peer chose protocol version %u in FENCED, which this node does not support",
                   m->version);
  if ((p[4] & ~7u) || !all_zero(p + 5, 3) || !all_zero(p + 200, 16)) return bad(f, "reserved bytes are not zero");
  if (n > MSG_TEXT_BYTES || n > f->h.body_len - 216u) return bad(f, "invalid text length");
  if (m->verdict > FENCE_REFUSED) return bad(f, "unknown result code");
  if (m->role != DW_PRIMARY && m->role != DW_FOLLOWER) return bad(f, "unknown role");
  if (m->node_id == 0 || m->node_id != f->h.sender)
    return bad(f, "the sender's node id is zero, or differs from the one in the frame header");
  if ((m->promised_epoch == 0) != (m->promised_node == 0))
    return bad(f, "only one of the promised epoch and the promised node is set");
  if (!get_text(p + 136, m->primary, MSG_ADDRESS_BYTES)) return bad(f, "the address is not terminated");
  memcpy(m->text, p + 216, n);
  printable(m->text);
  return get_formats_and_purge(f, 216 + n, 216 + n + MSG_FORMATS_BYTES, &m->formats);
}

/* ---- checkpoint ---------------------------------------------------------------------------- */

int msg_put_ckpt_want(struct buf *b, const struct msg_sender *s, const struct hash128 *id, const uint64_t *offsets,
                      uint32_t count) {
  size_t n = 24 + 8 * (size_t)count;
  uint8_t *p = calloc(1, n);
  if (!p) return dw_fail_nomem(n);
  put_hash(p, id);
  put_u32(p + 16, count);
  for (uint32_t i = 0; i < count; i++) put_u64(p + 24 + 8 * (size_t)i, offsets[i]);
  int rc = msg_put(b, s, MSG_CKPT_WANT, p, n);
  free(p);
  return rc;
}
int msg_get_ckpt_want(const struct frame *f, struct msg_ckpt_want *m) {
  const uint8_t *p = f->body;
  *m = (struct msg_ckpt_want){.id = get_hash(p), .count = get_u32(p + 16), .offsets = p + 24};
  if (get_u32(p + 20) != 0) return bad(f, "reserved bytes are not zero");
  if (f->h.body_len < 24 + 8 * (uint64_t)m->count) return bad(f, "the length does not match the number of files");
  return DW_OK;
}

int msg_get_ckpt_chunk(const struct frame *f, struct msg_ckpt_chunk *m) {
  const uint8_t *p = f->body;
  size_t growth;
  int rc = get_growth(f, MSG_CHUNK_PREFIX_BYTES, MSG_CHUNK_GROWS_AT, &growth);
  if (rc) return rc;
  *m = (struct msg_ckpt_chunk){.file = get_u32(p),
                               .bytes = get_u32(p + 4),
                               .offset = get_u64(p + 8),
                               .data = p + MSG_CHUNK_PREFIX_BYTES + growth};
  if (m->bytes == 0 || m->bytes > MSG_CHUNK_BYTES || m->bytes != f->h.body_len - MSG_CHUNK_PREFIX_BYTES - growth)
    return bad(f, "invalid length");
  if (!all_zero(p + 34, 6)) return bad(f, "reserved bytes are not zero");
  struct hash128 want = get_hash(p + 16), got = hash128(m->data, m->bytes);
  if (!hash128_eq(&want, &got))
    return dw_fail(DW_CORRUPT, "the received chunk of checkpoint file %u at offset %llu does not match its hash",
                   m->file, (unsigned long long)m->offset);
  return DW_OK;
}

int msg_put_ckpt_file_end(struct buf *b, const struct msg_sender *s, const struct msg_ckpt_file_end *m) {
  uint8_t p[24] = {0};
  put_u32(p, m->file);
  put_hash(p + 8, &m->hash);
  return msg_put(b, s, MSG_CKPT_FILE_END, p, sizeof p);
}
int msg_get_ckpt_file_end(const struct frame *f, struct msg_ckpt_file_end *m) {
  *m = (struct msg_ckpt_file_end){.file = get_u32(f->body), .hash = get_hash(f->body + 8)};
  return get_u32(f->body + 4) ? bad(f, "reserved bytes are not zero") : DW_OK;
}

int msg_put_ckpt_ack(struct buf *b, const struct msg_sender *s, const struct msg_ckpt_ack *m) {
  uint8_t p[8];
  put_u64(p, m->bytes);
  return msg_put(b, s, MSG_CKPT_ACK, p, sizeof p);
}
int msg_get_ckpt_ack(const struct frame *f, struct msg_ckpt_ack *m) {
  m->bytes = get_u64(f->body);
  return DW_OK;
}

int msg_put_ckpt_done(struct buf *b, const struct msg_sender *s, const struct hash128 *id) {
  return msg_put(b, s, MSG_CKPT_DONE, id->b, 16);
}
int msg_put_ckpt_installed(struct buf *b, const struct msg_sender *s, const struct hash128 *id) {
  return msg_put(b, s, MSG_CKPT_INSTALLED, id->b, 16);
}
int msg_get_id(const struct frame *f, struct hash128 *id) {
  *id = get_hash(f->body);
  return DW_OK;
}
