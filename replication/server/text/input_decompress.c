#include "replication/server/text/input_decompress.h"

#include <lzma.h>
#include <stdlib.h>
#include <string.h>
#include <zlib.h>
#include <zstd.h>

#include "replication/server/text/input.h"
#include "wal/base/status.h"

struct compression;

struct decompressor {
  const struct compression *how;
  bool between; /* one compressed stream has ended, and another may follow */
  bool full;    /* the last call filled its output buffer */
  z_stream gzip;
  lzma_stream xz;
  ZSTD_DStream *zstd;
};

/* The buffers for one library call. The sizes are capacities before the call and the amounts used after it. */
struct span {
  const uint8_t *in;
  uint8_t *out;
  size_t in_bytes, out_bytes;
};

struct compression {
  const char *name, *magic; /* ? stands for any byte */
  size_t magic_bytes;
  int (*begin)(struct decompressor *); /* called for each stream; NULL if the format is not supported */
  int (*step)(struct decompressor *, struct span *);
  const char *instead;
};

static int damaged(const char *why) {
  return dw_fail(DW_CORRUPT, "the compressed data is damaged: %s", why);
}

/* ---- gzip --------------------------------------------------------------------------------------- */

static int gzip_begin(struct decompressor *u) {
  int r =
      u->gzip.state ? inflateReset(&u->gzip) : inflateInit2(&u->gzip, 15 + 16); /* the largest window, gzip's header */
  return r == Z_OK ? DW_OK : dw_fail_nomem(sizeof u->gzip);
}

static int gzip_step(struct decompressor *u, struct span *s) {
  z_stream *z = &u->gzip;
  z->next_in = (Bytef *)(uintptr_t)s->in; /* zlib does not write to it */
  z->avail_in = (uInt)s->in_bytes;
  z->next_out = s->out;
  z->avail_out = (uInt)s->out_bytes;
  int r = inflate(z, Z_NO_FLUSH);
  s->in_bytes -= z->avail_in;
  s->out_bytes -= z->avail_out;
  u->between = r == Z_STREAM_END;
  if (r == Z_MEM_ERROR) return dw_fail_nomem(0);
  return r == Z_OK || r == Z_STREAM_END || r == Z_BUF_ERROR ? DW_OK : damaged(z->msg ? z->msg : "gzip");
}

/* ---- xz ----------------------------------------------------------------------------------------- */

static int xz_begin(struct decompressor *u) {
  return lzma_stream_decoder(&u->xz, INPUT_XZ_BYTES, 0) == LZMA_OK ? DW_OK : dw_fail_nomem(sizeof u->xz);
}

static int xz_step(struct decompressor *u, struct span *s) {
  lzma_stream *x = &u->xz;
  x->next_in = s->in;
  x->avail_in = s->in_bytes;
  x->next_out = s->out;
  x->avail_out = s->out_bytes;
  lzma_ret r = lzma_code(x, LZMA_RUN);
  s->in_bytes -= x->avail_in;
  s->out_bytes -= x->avail_out;
  u->between = r == LZMA_STREAM_END;
  if (r == LZMA_MEM_ERROR) return dw_fail_nomem(0);
  if (r == LZMA_MEMLIMIT_ERROR)
    return dw_fail(DW_UNSUPPORTED,
                   "decompressing this file needs more than %u MiB of memory; pipe it through xz -dc instead",
                   INPUT_XZ_BYTES >> 20);
  return r == LZMA_OK || r == LZMA_STREAM_END || r == LZMA_BUF_ERROR ? DW_OK : damaged("xz");
}

/* ---- zstd --------------------------------------------------------------------------------------- */

static int zstd_begin(struct decompressor *u) {
  if (!u->zstd) u->zstd = ZSTD_createDStream();
  return u->zstd ? DW_OK : dw_fail_nomem(0);
}

static int zstd_step(struct decompressor *u, struct span *s) {
  ZSTD_inBuffer in = {s->in, s->in_bytes, 0};
  ZSTD_outBuffer out = {s->out, s->out_bytes, 0};
  size_t r = ZSTD_decompressStream(u->zstd, &out, &in);
  s->in_bytes = in.pos;
  s->out_bytes = out.pos;
  u->between = r == 0;
  return ZSTD_isError(r) ? damaged(ZSTD_getErrorName(r)) : DW_OK;
}

/* ---- all of them -------------------------------------------------------------------------------- */

static const struct compression compressions[] = {
    {"gzip", "\x1f\x8b\x08", 3, gzip_begin, gzip_step, NULL},
    {"xz",
     "\xfd"
     "7zXZ\0",
     6, xz_begin, xz_step, NULL},
    {"zstd", "\x28\xb5\x2f\xfd", 4, zstd_begin, zstd_step, NULL},
    {"bzip2", "BZh?1AY&SY", 10, NULL, NULL, "decompress it with bzcat first"},
    {"zip", "PK\3\4", 4, NULL, NULL,
     "extract it first, or if it is a spreadsheet (.xlsx, .ods), save it as tab-separated text"},
    {"Excel", "\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1", 8, NULL, NULL, "save it as tab-separated text"},
};

static bool begins(const struct compression *p, const uint8_t *head, size_t n) {
  for (size_t i = 0; i < n && i < p->magic_bytes; i++)
    if (p->magic[i] != '?' && (uint8_t)p->magic[i] != head[i]) return false;
  return true;
}

int decompressor_find(const uint8_t *head, size_t n, bool end, bool *known, struct decompressor **out) {
  const struct compression *how = NULL;
  *known = true;
  for (size_t i = 0; !how && i < sizeof compressions / sizeof *compressions; i++)
    if (begins(&compressions[i], head, n)) how = &compressions[i];
  if (how && n < how->magic_bytes) {
    *known = end;
    return DW_OK;
  }
  if (!how) return DW_OK;
  if (!how->begin)
    return dw_fail(DW_UNSUPPORTED, "the file is in %s format, which is not supported; %s", how->name, how->instead);
  struct decompressor *u = calloc(1, sizeof *u);
  if (!u) return dw_fail_nomem(sizeof *u);
  u->how = how;
  u->between = true;
  *out = u;
  return DW_OK;
}

void decompressor_free(struct decompressor *u) {
  if (!u) return;
  if (u->gzip.state) inflateEnd(&u->gzip);
  lzma_end(&u->xz);
  ZSTD_freeDStream(u->zstd);
  free(u);
}

bool decompressor_has_more(const struct decompressor *u) {
  return u && u->full;
}

int decompressor_run(struct decompressor *u, const uint8_t *in, size_t *used, bool file_end, uint8_t *out, size_t *n,
                     bool *end) {
  struct span s = {in, out, *used, *n};
  int rc = DW_OK;
  if (u->between && s.in_bytes) {
    rc = u->how->begin(u);
    u->between = false;
  }
  if (rc == DW_OK && !u->between)
    rc = u->how->step(u, &s);
  else
    s.in_bytes = s.out_bytes = 0;
  bool over = file_end && s.in_bytes == *used && s.out_bytes < *n;
  if (rc == DW_OK && !u->between && !s.out_bytes && (over || (!s.in_bytes && *used)))
    rc = over ? dw_fail(DW_CORRUPT, "the file ends in the middle of its compressed data")
              : damaged("the remaining bytes cannot be decompressed");
  u->full = s.out_bytes == *n;
  *end = over && u->between;
  *used = s.in_bytes;
  *n = s.out_bytes;
  return rc;
}
