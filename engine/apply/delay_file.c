/* See delay_file.h. */
#include "engine/apply/delay_file.h"

#include <stdlib.h>
#include <string.h>

#include "engine/lifecycle/identity.h"
#include "wal/base/bytes.h"

#define VERSION 1u
#define PART_KEY "\0part" /* in NS_SYSTEM; ignored once the applied position has passed it, so it is never deleted */

static const char magic[8] = {'D', 'W', 'D', 'E', 'L', 'A', 'Y', '\n'};

void delay_file_encode(const struct delay_file *n, uint8_t out[DELAY_FILE_BYTES]) {
  memset(out, 0, DELAY_FILE_BYTES);
  memcpy(out, magic, sizeof magic);
  put_u32(out + 8, VERSION);
  out[12] = (uint8_t)n->hold.kind;
  out[13] = n->hold.at_once != 0;
  put_u64(out + 16, n->hold.at);
  put_u64(out + 24, n->delay_ms);
  put_u64(out + 32, hash64(out, 32));
}

int delay_file_decode(const uint8_t *in, size_t n, struct delay_file *out) {
  if (n < DELAY_FILE_BYTES || memcmp(in, magic, sizeof magic) != 0) return dw_fail(DW_CORRUPT, "not a DELAY file");
  if (get_u64(in + n - 8) != hash64(in, n - 8)) return dw_fail(DW_CORRUPT, "checksum mismatch");
  if (get_u32(in + 8) > VERSION)
    return dw_fail(DW_UNSUPPORTED, "the file has format version %u, but this release reads only up to version %u",
                   get_u32(in + 8), VERSION);
  *out = (struct delay_file){.delay_ms = get_u64(in + 24),
                             .hold = {.kind = (dw_hold_kind)in[12], .at_once = in[13], .at = get_u64(in + 16)}};
  const bool hold_fits = in[12] == DW_HOLD_NONE ? !in[13] && !out->hold.at : in[12] <= DW_HOLD_TIME && in[13] <= 1;
  if (n != DELAY_FILE_BYTES || !get_u32(in + 8) || get_u16(in + 14) || !out->delay_ms || !hold_fits)
    return dw_fail(DW_CORRUPT, "the file has an invalid size or field value");
  return DW_OK;
}

int delay_file_load(struct env *env, const char *dir, struct delay_file *out) {
  char *path = path_join(dir, DELAY_FILE_NAME);
  uint8_t *bytes = NULL;
  size_t n = 0;
  int rc = path ? env_read_file(env, path, 4096, &bytes, &n) : DW_NO_MEMORY;
  if (rc == DW_OK && (rc = delay_file_decode(bytes, n, out)))
    dw_fail_prefix(rc,
                   "cannot read %s, which stores this delayed follower's hold (if you delete the file, the node "
                   "resumes applying commits)",
                   path);
  free(bytes);
  free(path);
  return rc;
}

int delay_file_save(struct env *env, const char *dir, const struct delay_file *n) {
  uint8_t bytes[DELAY_FILE_BYTES];
  if (n) {
    delay_file_encode(n, bytes);
    return env_write_file_atomic(env, dir, DELAY_FILE_NAME, bytes, sizeof bytes);
  }
  char *path = path_join(dir, DELAY_FILE_NAME);
  const int rc = path ? env->ops->unlink(env, path) : DW_NO_MEMORY;
  free(path);
  return rc && rc != DW_NOT_FOUND ? rc : env->ops->sync_dir(env, dir);
}

void delay_part_op(const struct delay_part *p, uint8_t val[DELAY_PART_BYTES], struct wal_op *op) {
  put_u64(val, p->lsn);
  put_u64(val + 8, p->time);
  wal_pos_put(val + 16, &p->end);
  *op = (struct wal_op){OP_PUT, (const uint8_t *)PART_KEY, sizeof PART_KEY - 1, val, DELAY_PART_BYTES};
}

static int see_part(void *arg, const char *val, size_t n) {
  const uint8_t *p = (const uint8_t *)val;
  struct delay_part *part = arg;
  if (n == DELAY_PART_BYTES) *part = (struct delay_part){get_u64(p), get_u64(p + 8), wal_pos_get(p + 16)};
  return part->lsn && part->lsn < part->end.lsn
             ? DW_OK
             : dw_fail(
                   DW_CORRUPT,
                   "the store's record of a log block that this delayed follower partly applied for a hold is invalid");
}

static int looked(int rc, dw_lsn marker, struct delay_part *part) {
  if (rc || part->lsn <= marker) *part = (struct delay_part){0};
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

int delay_part_load(struct store *s, dw_lsn marker, struct delay_part *part) {
  *part = (struct delay_part){0};
  return looked(s->ops->look(s, PART_KEY, sizeof PART_KEY - 1, see_part, part), marker, part);
}

int delay_part_of_snapshot(struct store_snap *s, dw_lsn marker, struct delay_part *part) {
  *part = (struct delay_part){0};
  return looked(s->ops->snap_look(s, PART_KEY, sizeof PART_KEY - 1, see_part, part), marker, part);
}
