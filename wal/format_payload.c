/* Parses and validates block payloads. wal/format.h defines the grammar. All input is treated as untrusted. */
#include <string.h>

#include "wal/base/bytes.h"
#include "wal/format.h"

static int bad(const char *what, size_t off) {
  (void)dw_fail(DW_CORRUPT, "corrupt WAL block payload: %s at byte %zu", what, off);
  return DW_CORRUPT;
}

static int newer(const char *what, unsigned value, size_t off) {
  (void)dw_fail(DW_UNSUPPORTED,
                "a WAL block uses unsupported %s %u at payload byte %zu: it was written by a newer release", what,
                value, off);
  return DW_UNSUPPORTED;
}

/* Reads a length, followed by that many bytes. */
static inline bool take(const uint8_t *in, size_t n, size_t *at, uint32_t max, const uint8_t **out, uint32_t *bytes) {
  size_t used = varint32_get(in + *at, n - *at, bytes);
  if (!used || *bytes > max || *bytes > n - *at - used) return false;
  *out = in + *at + used;
  *at += used + *bytes;
  return true;
}

int payload_next_commit(const uint8_t *payload, size_t n, size_t *off, struct wal_commit *c) {
  size_t at = *off;
  if (at == n) return DW_NOT_FOUND;
  const uint8_t flags = payload[at++];
  if (flags & ~COMMIT_EXTENDED) return newer("commit flags", flags, *off);
  c->ext = NULL;
  c->ext_bytes = 0;
  if (flags && (!take(payload, n, &at, WAL_MAX_EXTENSION_BYTES, &c->ext, &c->ext_bytes) || !c->ext_bytes))
    return bad("bad extension size", at);
  size_t used = varint32_get(payload + at, n - at, &c->op_count);
  if (!used || c->op_count == 0) return bad("bad operation count", at);
  at += used;
  if (!take(payload, n, &at, WAL_MAX_COMMIT_BYTES, &c->body, &c->body_bytes)) return bad("bad body size", at);
  *off = at;
  return DW_OK;
}

static __attribute__((noinline)) int take_any_op(const uint8_t *body, size_t n, size_t *off, struct wal_op *op) {
  size_t at = *off;
  op->type = body[at++];
  if (op->type > OP_DELETE_RANGE) return newer("operation", op->type, *off);
  if (!take(body, n, &at, WAL_MAX_KEY_BYTES, &op->key, &op->klen) || op->klen < 2) return bad("bad key size", at);
  op->val = NULL;
  op->vlen = 0;
  const uint32_t max = op->type == OP_PUT ? WAL_MAX_VALUE_BYTES : WAL_MAX_KEY_BYTES;
  if (op->type != OP_DELETE && !take(body, n, &at, max, &op->val, &op->vlen))
    return bad(op->type == OP_PUT ? "bad value size" : "bad key size", at);
  *off = at;
  return DW_OK;
}

/* Each operation is parsed about ten times on its way to the store. So the usual ones have a path without calls: the
 * key has a length of one byte, and the value of a put has one of at most two bytes. */
int body_next_op(const uint8_t *body, size_t n, size_t *off, struct wal_op *op) {
  size_t at = *off;
  if (at == n) return DW_NOT_FOUND;
  if (n - at < 2) return take_any_op(body, n, off, op);
  const size_t klen = body[at + 1];
  if (klen < 2 || klen >= 0x80 || n - at < klen + 4) return take_any_op(body, n, off, op);
  op->type = body[at];
  op->key = body + at + 2;
  op->klen = (uint32_t)klen;
  at += 2 + klen;
  if (op->type != OP_PUT) {
    if (op->type != OP_DELETE) return take_any_op(body, n, off, op);
    op->val = NULL;
    op->vlen = 0;
    *off = at;
    return DW_OK;
  }
  size_t vlen = body[at++];
  if (vlen >= 0x80) {
    const size_t high = body[at++];
    if (!high || high >= 0x80) return take_any_op(body, n, off, op);
    vlen = (vlen & 0x7f) | high << 7;
  }
  if (vlen > n - at) return take_any_op(body, n, off, op);
  op->val = body + at;
  op->vlen = (uint32_t)vlen;
  *off = at + vlen;
  return DW_OK;
}

int commit_next_ext(const struct wal_commit *c, size_t *off, struct wal_ext *x) {
  size_t at = *off;
  if (at == c->ext_bytes) return DW_NOT_FOUND;
  const uint8_t type = c->ext[at++];
  x->type = type & (uint8_t)~EXT_MUST;
  if (!take(c->ext, c->ext_bytes, &at, WAL_MAX_EXTENSION_BYTES, &x->val, &x->n)) return bad("bad extension item", at);
  if (type & EXT_MUST && (x->type == 0 || x->type > EXT_LAST)) return newer("commit extension", x->type, *off);
  *off = at;
  return DW_OK;
}

bool commit_has_extension(const struct wal_commit *c, uint8_t type) {
  struct wal_ext ext;
  for (size_t at = 0; commit_next_ext(c, &at, &ext) == DW_OK;)
    if (ext.type == type) return true;
  return false;
}

/* The delta is zigzag-encoded, so that small values of either sign are short, and stored as two 32-bit varints. */
size_t added_put(uint8_t out[WAL_ADDED_BYTES], const struct wal_added *a) {
  const uint64_t folded = (uint64_t)a->delta << 1 ^ (a->delta < 0 ? UINT64_MAX : 0);
  size_t n = varint32_put(out, a->op);
  n += varint32_put(out + n, (uint32_t)folded);
  return n + varint32_put(out + n, (uint32_t)(folded >> 32));
}

int ext_next_added(const struct wal_ext *x, size_t *off, struct wal_added *a) {
  uint32_t part[3];
  size_t at = *off;
  if (at == x->n) return DW_NOT_FOUND;
  for (int i = 0; i < 3; i++) {
    const size_t used = varint32_get(x->val + at, x->n - at, &part[i]);
    if (!used) return bad("bad record of a counter increment", at);
    at += used;
  }
  const uint64_t folded = (uint64_t)part[2] << 32 | part[1];
  a->op = part[0];
  a->delta = (int64_t)(folded >> 1 ^ (folded & 1 ? UINT64_MAX : 0));
  *off = at;
  return DW_OK;
}

static void added_walk_on(struct added_walk *w) {
  w->any = w->ext.type == EXT_ADDED && ext_next_added(&w->ext, &w->at, &w->next) == DW_OK;
}

void added_walk_begin(struct added_walk *w, const struct wal_commit *c) {
  size_t at = 0;
  *w = (struct added_walk){0};
  while (c->ext && w->ext.type != EXT_ADDED && commit_next_ext(c, &at, &w->ext) == DW_OK) {
  }
  added_walk_on(w);
}

bool added_walk_has(struct added_walk *w, uint32_t op, int64_t *delta) {
  if (!w->any || w->next.op != op) return false;
  *delta = w->next.delta;
  added_walk_on(w);
  return true;
}

static int extension_validate(const struct wal_commit *c) {
  size_t off = 0;
  struct wal_ext x;
  unsigned last = 0;
  int rc;
  while ((rc = commit_next_ext(c, &off, &x)) == DW_OK) {
    if (x.type <= last) return bad("a commit's extension items are repeated or out of order", off);
    last = x.type;
  }
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* A range must end after its start and within the same namespace. A one-byte end key that names the next namespace
 * means "to the end of this namespace". */
static bool range_ok(const struct wal_op *op) {
  const size_t n = op->klen < op->vlen ? op->klen : op->vlen;
  if (op->vlen == 0) return false;
  if (op->vlen == 1) return op->val[0] == op->key[0] + 1;
  const int c = memcmp(op->key, op->val, n);
  return op->val[0] == op->key[0] && (c < 0 || (c == 0 && op->klen < op->vlen));
}

static int op_validate(const struct wal_op *op, unsigned version, size_t off) {
  if (op->key[0] == NS_SYSTEM) return bad("an operation on a key in the reserved system namespace", off);
  if (version == WAL_BLOCK_PLAIN && op->key[0] != NS_USER) return newer("key namespace", op->key[0], off);
  if (op->type != OP_DELETE_RANGE) return DW_OK;
  if (version == WAL_BLOCK_PLAIN) return newer("operation", op->type, off);
  return range_ok(op) ? DW_OK : bad("bad key range in a range delete", off);
}

static int body_validate(const struct wal_commit *c, unsigned version) {
  size_t off = 0;
  uint32_t ops = 0;
  struct wal_op op;
  int rc;
  while ((rc = body_next_op(c->body, c->body_bytes, &off, &op)) == DW_OK) {
    if ((rc = op_validate(&op, version, off))) return rc;
    ops++;
  }
  if (rc != DW_NOT_FOUND) return rc;
  return ops == c->op_count ? DW_OK : bad("a commit's operation count does not match its contents", off);
}

int payload_validate(const uint8_t *payload, size_t n, uint32_t commit_count, unsigned version, uint64_t *ops) {
  size_t off = 0;
  uint32_t commits = 0;
  uint64_t total = 0;
  struct wal_commit c;
  int rc;
  while ((rc = payload_next_commit(payload, n, &off, &c)) == DW_OK) {
    if (c.ext && version == WAL_BLOCK_PLAIN) return newer("commit flags", COMMIT_EXTENDED, off);
    if (c.ext && (rc = extension_validate(&c))) return rc;
    if ((rc = body_validate(&c, version))) return rc;
    commits++;
    total += c.op_count;
  }
  if (rc != DW_NOT_FOUND) return rc;
  if (commits != commit_count) return bad("commit count does not match the header", off);
  if (ops) *ops = total;
  return DW_OK;
}
