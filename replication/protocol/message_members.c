/* Bodies about members: who is in the cluster, and where clients and nodes find whom. Beside message_codec.c because of
 * the texts: addresses end up in replies to clients, in messages of fields with blanks between, and in log lines, so
 * one with other characters than an address has is taken for none.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/protocol/message.h"
#include "replication/protocol/message_departed.h"
#include "replication/protocol/node_name.h"
#include "replication/util/address.h"
#include "wal/base/minmax.h"

static int bad(const char *what) {
  return dw_fail(DW_CORRUPT, "invalid cluster member data: %s", what);
}

static bool zero(const uint8_t *p, size_t n) {
  for (size_t i = 0; i < n; i++)
    if (p[i]) return false;
  return true;
}

/* Terminated, nothing behind its end. */
static bool get_text(const uint8_t *p, char *out, size_t cap) {
  size_t n = strnlen((const char *)p, cap);
  if (n == cap || !zero(p + n, cap - n)) return false;
  memcpy(out, p, cap);
  return true;
}

static void only_an_address(char text[MSG_ADDRESS_BYTES]) {
  static const char plain[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789.:-_[]*";
  struct address a;
  if (text[strspn(text, plain)] == 0 && address_parse(text, &a) == DW_OK && strtoul(a.port, NULL, 10) != 0) return;
  memset(text, 0, MSG_ADDRESS_BYTES);
}

void msg_settings_encode(const struct node_settings *s, uint8_t out[3]) {
  out[0] = s->mode;
  out[1] = s->acks;
  out[2] = s->peers;
}

bool msg_settings_decode(const uint8_t in[3], struct node_settings *s) {
  *s = (struct node_settings){in[0], in[1], in[2]};
  if (!s->mode) return zero(in, 3);
  return s->mode <= DW_SYNC && s->acks >= 1 && s->acks <= DW_MAX_ACKS;
}

void msg_formats_encode(const struct msg_formats *m, uint8_t out[MSG_FORMATS_BYTES]) {
  out[0] = m->reads;
  out[1] = m->holds;
  out[2] = m->lowest;
  out[3] = 0;
}
bool msg_formats_decode(const uint8_t in[MSG_FORMATS_BYTES], struct msg_formats *m) {
  *m = (struct msg_formats){.reads = in[0], .holds = in[1], .lowest = in[2]};
  if (in[3]) return false;
  if (!m->reads) return !m->holds && !m->lowest;
  return m->holds >= 1 && m->holds <= m->reads && m->lowest >= 1 && m->lowest <= m->reads;
}

void msg_features_encode(const struct msg_formats *m, uint8_t out[MSG_FEATURES_BYTES]) {
  put_u32(out, m->features);
  put_u32(out + 4, m->shared_features);
}

void msg_features_decode(const uint8_t in[MSG_FEATURES_BYTES], struct msg_formats *m) {
  if (m->reads < WAL_BLOCK_FEATURED) return;
  m->features = get_u32(in);
  m->shared_features = get_u32(in + 4);
}

struct format_gap msg_format_gap(const struct msg_formats *m, uint32_t format, uint32_t flags) {
  struct format_gap gap = {.has = "does not support it"};
  const uint32_t missing = flags & BLOCK_FEATURES & ~m->features;
  if (missing)
    snprintf(gap.needs, sizeof gap.needs, "requires the feature '%.80s' (format %u)", block_feature_names(missing).text,
             format);
  else
    snprintf(gap.needs, sizeof gap.needs, "uses format %u", format);
  if (format > msg_reads(m)) snprintf(gap.has, sizeof gap.has, "reads only up to format %u", msg_reads(m));
  return gap;
}

void msg_member_encode(const struct msg_member *m, uint8_t out[MSG_MEMBER_BYTES]) {
  memset(out, 0, MSG_MEMBER_BYTES);
  put_u64(out, m->node_id);
  out[8] = m->role;
  msg_settings_encode(&m->settings, out + 9);
  put_u32(out + 12, m->priority);
  memcpy(out + 16, m->client, strnlen(m->client, MSG_ADDRESS_BYTES - 1));
  memcpy(out + 80, m->listen, strnlen(m->listen, MSG_ADDRESS_BYTES - 1));
  memcpy(out + 144, m->region, strnlen(m->region, MSG_REGION_BYTES - 1));
}

int msg_member_decode(const uint8_t in[MSG_MEMBER_BYTES], struct msg_member *m) {
  memset(m, 0, sizeof *m); /* members are compared as bytes */
  m->node_id = get_u64(in);
  m->role = in[8];
  m->priority = get_u32(in + 12);
  if (m->node_id == 0) return bad("node id is zero");
  if (m->role != DW_PRIMARY && m->role != DW_FOLLOWER) return bad("unknown role");
  if (!msg_settings_decode(in + 9, &m->settings)) return bad("invalid replication settings");
  if (!get_text(in + 16, m->client, MSG_ADDRESS_BYTES) || !get_text(in + 80, m->listen, MSG_ADDRESS_BYTES) ||
      !get_text(in + 144, m->region, MSG_REGION_BYTES))
    return bad("a string is not terminated, or is followed by nonzero bytes");
  only_an_address(m->client);
  only_an_address(m->listen);
  for (char *c = m->region; *c; c++)
    if ((unsigned char)*c < 0x20 || *c == 0x7f) *c = '?'; /* a peer's attempt to forge log lines */
  return DW_OK;
}

#define MEMBER_DELAYED 1u /* in a byte behind the formats, which is sent only where somebody needs it */
#define MEMBER_NAME_AT (MSG_FORMATS_BYTES + 1u)             /* after that byte; sent only if some member has a name */
#define MEMBER_FEATURES_AT (MEMBER_NAME_AT + DW_NAME_BYTES) /* sent only if some member supports features */
#define MEMBER_MORE_BYTES (MEMBER_FEATURES_AT + MSG_FEATURES_BYTES)
#define MEMBERS_MAX_BYTES (8 + 4 + MSG_MEMBERS_MAX * (MSG_MEMBER_BYTES + MSG_FORMATS_BYTES) + MSG_GROWTH_BYTES)
_Static_assert((MEMBER_MORE_BYTES - MSG_FORMATS_BYTES) * MSG_MEMBERS_MAX + 4 + ROSTER_PART_MIN_BYTES <=
                   MSG_GROWTH_BYTES,
               "older nodes must accept a full list with a departed node");

static int put_departed(uint8_t body[MEMBERS_MAX_BYTES], size_t *n, const struct roster *departed, uint32_t *next) {
  struct buf part = {0};
  const int rc = roster_encode_part(departed, next, MEMBERS_MAX_BYTES - *n - 4, &part);
  if (rc == DW_OK) {
    put_u32(body + *n, (uint32_t)part.len);
    memcpy(body + *n + 4, part.data, part.len);
    *n += 4 + part.len;
  }
  buf_free(&part);
  return rc;
}

int msg_put_members(struct buf *b, const struct msg_sender *s, const struct msg_members *m,
                    const struct roster *departed, uint32_t *next) {
  uint8_t p[MEMBERS_MAX_BYTES] = {0};
  int rc = DW_OK;
  size_t n = 8 + m->count * MSG_MEMBER_BYTES;
  put_u32(p, m->count);
  for (uint32_t i = 0; i < m->count; i++) msg_member_encode(&m->member[i], p + 8 + i * MSG_MEMBER_BYTES);
  if (s->version >= MSG_VERSION_GROWS) {
    uint32_t each = MSG_FORMATS_BYTES;
    for (uint32_t i = 0; i < m->count; i++)
      if (m->member[i].delayed) each = MSG_FORMATS_BYTES + 1;
    for (uint32_t i = 0; i < m->count; i++)
      if (m->member[i].name[0]) each = MEMBER_FEATURES_AT;
    for (uint32_t i = 0; i < m->count; i++)
      if (m->member[i].formats.features) each = MEMBER_MORE_BYTES;
    put_u32(p + n, each);
    n += 4;
    for (uint32_t i = 0; i < m->count; i++, n += each) {
      msg_formats_encode(&m->member[i].formats, p + n);
      if (m->member[i].delayed) p[n + MSG_FORMATS_BYTES] = MEMBER_DELAYED;
      memcpy(p + n + MEMBER_NAME_AT, m->member[i].name, strnlen(m->member[i].name, DW_NAME_BYTES - 1));
      if (each == MEMBER_MORE_BYTES) msg_features_encode(&m->member[i].formats, p + n + MEMBER_FEATURES_AT);
    }
    if (departed && *next < departed->count) rc = put_departed(p, &n, departed, next);
  } else if (departed) {
    *next = departed->count; /* this version has no room for them */
  }
  return rc ? rc : msg_put(b, s, MSG_MEMBERS, p, n);
}

/* Behind the entries, if the sender speaks a version that has them: how many bytes there are for each member, and
 * these. */
static int get_more(const struct frame *f, struct msg_members *m) {
  const size_t at = 8 + m->count * (size_t)MSG_MEMBER_BYTES;
  if (f->h.body_len < at + 4) return DW_OK;
  const uint32_t each = get_u32(f->body + at);
  if (each < MSG_FORMATS_BYTES || each > MSG_GROWTH_BYTES || f->h.body_len - at - 4 < (size_t)m->count * each)
    return bad("the size of the extension does not match the number of members");
  for (uint32_t i = 0; i < m->count; i++) {
    const uint8_t *more = f->body + at + 4 + (size_t)i * each;
    if (!msg_formats_decode(more, &m->member[i].formats)) return bad("invalid data format numbers");
    m->member[i].delayed = each > MSG_FORMATS_BYTES && more[MSG_FORMATS_BYTES] & MEMBER_DELAYED;
    if (each >= MEMBER_FEATURES_AT) node_name_decode(more + MEMBER_NAME_AT, m->member[i].name);
    if (each >= MEMBER_MORE_BYTES) msg_features_decode(more + MEMBER_FEATURES_AT, &m->member[i].formats);
  }
  return DW_OK;
}

int msg_get_members(const struct frame *f, struct msg_members *m) {
  unsigned primaries = 0;
  memset(m, 0, sizeof *m);
  uint32_t count = get_u32(f->body);
  if (get_u32(f->body + 4) != 0) return bad("reserved bytes of the list are not zero");
  if (count == 0 || count > MSG_MEMBERS_MAX || f->h.body_len < 8 + count * MSG_MEMBER_BYTES)
    return bad("the length does not match the number of members");
  for (uint32_t i = 0; i < count; i++) {
    int rc = msg_member_decode(f->body + 8 + i * MSG_MEMBER_BYTES, &m->member[i]);
    if (rc) return rc;
    primaries += m->member[i].role == DW_PRIMARY;
    for (uint32_t k = 0; k < i; k++)
      if (m->member[k].node_id == m->member[i].node_id) return bad("a node is listed twice");
  }
  if (primaries > 1) return bad("more than one primary is listed");
  m->count = count;
  return get_more(f, m);
}

void msg_get_departed(const struct frame *f, struct roster *into) {
  const size_t count = get_u32(f->body), size = f->h.body_len;
  size_t at = 8 + count * MSG_MEMBER_BYTES;
  struct roster part;
  if (size < at + 4) return;
  at += 4 + count * get_u32(f->body + at);
  if (size < at + 4 || get_u32(f->body + at) > size - at - 4) return;
  if (roster_decode(f->body + at + 4, get_u32(f->body + at), &part)) return;
  for (struct roster_node *n = part.node; n < part.node + part.count; n++) {
    only_an_address(n->address);
    n->wall_ns = least(n->wall_ns, (uint64_t)INT64_MAX); /* `forget` needs a later time */
    n->purged_lsn = n->returned_lsn = 0;
    (void)roster_add(into, n);
  }
}
