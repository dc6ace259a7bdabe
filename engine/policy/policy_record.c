/* See policy_record.h. */
#include "engine/policy/policy_record.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/store/store.h"
#include "wal/base/status.h"

#define VERSION_BYTES 8u
#define HEAD_BYTES 2u
#define SETTINGS_BYTES 17u

static int validate_reads(const dw_policy *p) {
  if ((unsigned)p->read > DW_POLICY_READ_STRONG) return dw_fail(DW_INVALID, "a policy's read level is not valid");
  if ((p->read == DW_POLICY_READ_BOUNDED) != (p->max_staleness_ms != 0))
    return dw_fail(DW_INVALID, "a policy needs a maximum staleness if and only if its reads are bounded");
  if (p->overload_staleness_ms && (p->read < DW_POLICY_READ_BOUNDED || p->overload_staleness_ms <= p->max_staleness_ms))
    return dw_fail(DW_INVALID,
                   "overload-staleness needs read=strong, read=session, or bounded reads with a lower bound");
  return DW_OK;
}

int policy_validate(const dw_policy *p) {
  if ((unsigned)p->kind > DW_POLICY_USER || p->name_len > DW_MAX_POLICY_NAME)
    return dw_fail(DW_INVALID, "a policy needs a prefix or a user name of at most %d bytes", DW_MAX_POLICY_NAME);
  if (p->reserved[0] || p->reserved[1] || p->reserved[2] || p->reserved[3])
    return dw_fail(DW_INVALID, "a reserved field of the policy is not 0");
  if ((unsigned)p->mode > DW_SYNC) return dw_fail(DW_INVALID, "a policy's mode must be async, semi-sync or sync");
  if (p->acks > DW_MAX_ACKS) return dw_fail(DW_INVALID, "a policy's acks must be at most %u", DW_MAX_ACKS);
  if (p->ack_regions >= DW_MAX_REGIONS)
    return dw_fail(DW_INVALID, "a policy's ack-regions must be at most %d", DW_MAX_REGIONS - 1);
  if (p->acks && p->mode < DW_SEMI_SYNC)
    return dw_fail(DW_INVALID, "a policy with acks needs mode=semi-sync or mode=sync");
  if (p->ack_regions && p->mode != DW_SYNC) return dw_fail(DW_INVALID, "a policy with ack-regions needs mode=sync");
  if ((unsigned)p->priority > DW_POLICY_CRITICAL)
    return dw_fail(DW_INVALID, "a policy's priority must be critical, normal or bulk");
  if (p->write_rate && p->kind != DW_POLICY_USER)
    return dw_fail(DW_INVALID, "only the policy of a user can have a write-rate");
  if (!p->mode && !p->read && !p->priority && !p->write_rate)
    return dw_fail(DW_INVALID, "the policy sets nothing; give it a mode, a read level, a priority or a write-rate");
  return validate_reads(p);
}

static int compare(const dw_policy *a, const dw_policy *b) {
  if (a->kind != b->kind) return a->kind < b->kind ? -1 : 1;
  return key_cmp((const uint8_t *)a->name, a->name_len, (const uint8_t *)b->name, b->name_len);
}

static int damaged(void) {
  return dw_fail(DW_CORRUPT, "the stored record of the policies is damaged");
}

static void decode_policy(const uint8_t *in, dw_policy *p) {
  const uint8_t *s = in + HEAD_BYTES + in[1];
  *p = (dw_policy){.kind = (dw_policy_kind)in[0],
                   .name_len = in[1],
                   .mode = (dw_mode)s[0],
                   .acks = s[1],
                   .ack_regions = s[2],
                   .read = (dw_policy_read)s[3],
                   .priority = (dw_policy_priority)s[4],
                   .max_staleness_ms = get_u32(s + 5),
                   .overload_staleness_ms = get_u32(s + 9),
                   .write_rate = get_u32(s + 13)};
  memcpy(p->name, in + HEAD_BYTES, p->name_len);
}

int policy_record_decode(const void *bytes, size_t n, struct policy_record *r) {
  const uint8_t *in = bytes;
  size_t count = 0, at = VERSION_BYTES;
  *r = (struct policy_record){0};
  for (; at + HEAD_BYTES <= n; count++) at += HEAD_BYTES + in[at + 1] + SETTINGS_BYTES;
  if ((n && at != n) || count > DW_MAX_POLICIES) return damaged();
  r->at = malloc((count + 1) * sizeof *r->at);
  if (!r->at) return dw_fail_nomem((count + 1) * sizeof *r->at);
  if (n) r->version = get_u64(in);
  for (at = VERSION_BYTES; r->count < count; r->count++) {
    dw_policy *p = &r->at[r->count];
    decode_policy(in + at, p);
    if (policy_validate(p) || (r->count && compare(p - 1, p) >= 0)) return damaged();
    at += HEAD_BYTES + p->name_len + SETTINGS_BYTES;
  }
  return DW_OK;
}

int policy_record_encode(const struct policy_record *r, struct buf *out) {
  uint8_t bytes[HEAD_BYTES + DW_MAX_POLICY_NAME + SETTINGS_BYTES];
  put_u64(bytes, r->version);
  int rc = buf_append(out, bytes, VERSION_BYTES);
  for (size_t i = 0; rc == DW_OK && i < r->count; i++) {
    const dw_policy *p = &r->at[i];
    uint8_t *s = bytes + HEAD_BYTES + p->name_len;
    bytes[0] = (uint8_t)p->kind;
    bytes[1] = (uint8_t)p->name_len;
    memcpy(bytes + HEAD_BYTES, p->name, p->name_len);
    s[0] = (uint8_t)p->mode;
    s[1] = (uint8_t)p->acks;
    s[2] = (uint8_t)p->ack_regions;
    s[3] = (uint8_t)p->read;
    s[4] = (uint8_t)p->priority;
    put_u32(s + 5, p->max_staleness_ms);
    put_u32(s + 9, p->overload_staleness_ms);
    put_u32(s + 13, p->write_rate);
    rc = buf_append(out, bytes, HEAD_BYTES + p->name_len + SETTINGS_BYTES);
  }
  return rc;
}

int policy_record_change(struct policy_record *r, const dw_policy *p, bool remove) {
  size_t i = 0;
  while (i < r->count && compare(&r->at[i], p) < 0) i++;
  const bool exists = i < r->count && compare(&r->at[i], p) == 0;
  if (remove && !exists) return dw_fail(DW_NOT_FOUND, "there is no policy for the %s", policy_title(p).text);
  if (!exists && r->count == DW_MAX_POLICIES)
    return dw_fail(DW_INVALID, "the cluster already has %d policies, which is the limit", DW_MAX_POLICIES);
  if (remove) memmove(&r->at[i], &r->at[i + 1], (--r->count - i) * sizeof *p);
  if (!exists) memmove(&r->at[i + 1], &r->at[i], (r->count++ - i) * sizeof *p);
  if (!remove) r->at[i] = *p;
  r->version++;
  return DW_OK;
}

struct policy_title policy_title(const dw_policy *p) {
  struct policy_title t = {"", ""};
  for (size_t i = 0, n = 0; i < p->name_len; i++) {
    const uint8_t byte = (uint8_t)p->name[i];
    const bool printable = byte >= ' ' && byte <= '~' && byte != '\\';
    n += (size_t)snprintf(t.name + n, sizeof t.name - n, printable ? "%c" : "\\x%02x", byte);
  }
  snprintf(t.text, sizeof t.text, "%s '%.64s'", p->kind == DW_POLICY_USER ? "user" : "prefix", t.name);
  return t;
}

/* Returns the longest prefix of the name that has a mode, or NULL. The record is sorted, so that is the last one. */
static const dw_policy *write_policy_of(const struct policy_record *r, const dw_policy *name) {
  const dw_policy *found = NULL;
  for (size_t i = 0; i < r->count; i++) {
    const dw_policy *p = &r->at[i];
    if (p->kind == DW_POLICY_PREFIX && p->mode && p->name_len <= name->name_len &&
        memcmp(p->name, name->name, p->name_len) == 0)
      found = p;
  }
  return found;
}

/* The policy of a key changes only at a prefix of one of the records. */
int policy_record_check_other(const struct policy_record *ours, const struct policy_record *theirs,
                              const char *cluster) {
  for (size_t i = 0; i < ours->count + theirs->count; i++) {
    const dw_policy *name = i < ours->count ? &ours->at[i] : &theirs->at[i - ours->count];
    const dw_policy *own = name->kind == DW_POLICY_PREFIX ? write_policy_of(ours, name) : NULL;
    if (!own || own->mode == DW_ASYNC) continue;
    const dw_policy *other = write_policy_of(theirs, name);
    if (!other || other->mode < own->mode || other->acks < own->acks || other->ack_regions < own->ack_regions)
      return dw_fail(DW_INVALID,
                     "%s protects the writes to the %s less than their policy demands. Set the same policy there with "
                     "'dabbawal policy set'",
                     cluster, policy_title(name).text);
  }
  return DW_OK;
}
