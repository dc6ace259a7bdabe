/* Blocks in memory: made from a payload, or taken from untrusted bytes.
 *
 * A block is immutable once it is sealed, and shared by reference: the tail cache, shippers and the applier hold the
 * very bytes that went to disk. Compression happens once, here; checksums are over the stored bytes, so every later hop
 * verifies without decompressing.
 */
#include <assert.h>
#include <pthread.h>
#include <stdlib.h>
#include <zstd.h>
#include <zstd_errors.h>

#include "wal/crypto/block_cipher.h"
#include "wal/internal.h"

/* Below this, a commit by itself, zstd's time is a sixth of the whole commit and saves less than the block's own
 * header. */
#define COMPRESS_MIN_BYTES 512u

/* One compression and one decompression context per thread, freed with the thread: making one costs more than
 * compressing a small block. */
static pthread_key_t cctx_key, dctx_key;
static pthread_once_t keys_once = PTHREAD_ONCE_INIT;

static void free_cctx(void *p) {
  ZSTD_freeCCtx(p);
}
static void free_dctx(void *p) {
  ZSTD_freeDCtx(p);
}
static void make_keys(void) {
  pthread_key_create(&cctx_key, free_cctx);
  pthread_key_create(&dctx_key, free_dctx);
}

static ZSTD_CCtx *thread_cctx(void) {
  pthread_once(&keys_once, make_keys);
  ZSTD_CCtx *c = pthread_getspecific(cctx_key);
  if (!c && (c = ZSTD_createCCtx())) pthread_setspecific(cctx_key, c);
  return c;
}

static ZSTD_DCtx *thread_dctx(void) {
  pthread_once(&keys_once, make_keys);
  ZSTD_DCtx *d = pthread_getspecific(dctx_key);
  if (!d && (d = ZSTD_createDCtx())) pthread_setspecific(dctx_key, d);
  return d;
}

/* The main thread's contexts: thread-specific destructors do not run for it at exit. */
__attribute__((destructor)) static void free_main_contexts(void) {
  pthread_once(&keys_once, make_keys);
  ZSTD_freeCCtx(pthread_getspecific(cctx_key));
  ZSTD_freeDCtx(pthread_getspecific(dctx_key));
  pthread_setspecific(cctx_key, NULL);
  pthread_setspecific(dctx_key, NULL);
}

struct wal_block *wal_block_ref(struct wal_block *b) {
  atomic_fetch_add_explicit(&b->refs, 1, memory_order_relaxed);
  return b;
}

/* So many bytes stand behind the block, in one piece of memory with it. */
#define BEHIND_BYTES 768u

void wal_block_unref(struct wal_block *b) {
  if (!b || atomic_fetch_sub_explicit(&b->refs, 1, memory_order_acq_rel) != 1) return;
  if (!b->behind) free(b->bytes);
  if (!b->raw_inside) free(b->raw);
  free(b);
}

/* An empty shell with one reference; bytes holds `cap`. */
static struct wal_block *block_new(size_t cap) {
  const bool behind = cap <= BEHIND_BYTES;
  struct wal_block *b = malloc(sizeof *b + (behind ? cap : 0));
  if (!b) return NULL;
  *b = (struct wal_block){.behind = behind, .bytes = behind ? (uint8_t *)(b + 1) : malloc(cap)};
  if (!b->bytes) {
    free(b);
    return NULL;
  }
  large_pages(b->bytes, cap);
  atomic_init(&b->refs, 1);
  return b;
}

/* Pictures, films and archives are compressed already, and zstd takes as long to find that out as to copy them twice.
 * So of a large payload a few pieces are tried first. Only if none of them shrinks the rest is believed not to. */
#define SAMPLE_FROM_BYTES (256u << 10)
#define SAMPLES 16u
#define SAMPLE_BYTES (4u << 10)

static bool sample_shrinks(ZSTD_CCtx *c, const uint8_t *raw, size_t n, int level) {
  uint8_t out[SAMPLE_BYTES - SAMPLE_BYTES / 16];
  if (n < SAMPLE_FROM_BYTES) return true;
  for (size_t i = 0; i < SAMPLES; i++) /* the last one ends with the payload */
    if (!ZSTD_isError(
            ZSTD_compressCCtx(c, out, sizeof out, raw + (n - SAMPLE_BYTES) / (SAMPLES - 1) * i, SAMPLE_BYTES, level)))
      return true;
  return false;
}

static bool may_shrink(const void *raw, size_t n, int level) {
  if (level == 0 || n < COMPRESS_MIN_BYTES) return false;
  ZSTD_CCtx *c = thread_cctx();
  return c && sample_shrinks(c, raw, n, level);
}

/* Compresses into bytes behind the header; 0 if it does not shrink by a sixteenth. */
static size_t compress_payload(struct wal_block *b, const void *raw, size_t n, int level) {
  if (!may_shrink(raw, n, level)) return 0;
  ZSTD_CCtx *c = thread_cctx();
  if (!c) return 0; /* no memory: stored raw is right too */
  size_t room = n - n / 16;
  size_t got = ZSTD_compressCCtx(c, b->bytes + WAL_BLOCK_HEADER_BYTES, room, raw, n, level);
  return ZSTD_isError(got) ? 0 : got;
}

static int check_payload(size_t n) {
  return n == 0 || n > WAL_MAX_RAW_BYTES
             ? dw_fail(DW_INVALID, "cannot create a WAL block: a payload of %zu bytes is empty or too large", n)
             : DW_OK;
}

static void describe(struct wal_block *b, const struct block_header *like, size_t n) {
  b->h = *like;
  b->h.flags &= BLOCK_FEATURES;
  b->h.key_id = 0;
  if (!b->h.version) b->h.version = WAL_BLOCK_PLAIN;
  b->h.raw_bytes = (uint32_t)n;
}

/* The payload stands in bytes as it will be stored. */
static void finish(struct wal_block *b, enum block_codec codec, size_t stored) {
  b->h.codec = (uint8_t)codec;
  b->h.stored_bytes = (uint32_t)stored;
  memset(b->bytes + WAL_BLOCK_HEADER_BYTES + stored, 0, align8(stored) - stored);
  b->h.payload_hash = hash128(b->bytes + WAL_BLOCK_HEADER_BYTES, stored);
}

int wal_block_create(const struct block_header *like, const void *raw, size_t n, int level, struct wal_block **out) {
  int rc = check_payload(n);
  if (rc) return rc;
  size_t cap = WAL_BLOCK_HEADER_BYTES + align8(n);
  struct wal_block *b = block_new(cap);
  if (!b) return dw_fail_nomem(cap);
  describe(b, like, n);
  size_t stored = compress_payload(b, raw, n, level);
  if (stored) {
    if (!(b->raw = malloc(n))) {
      wal_block_unref(b);
      return dw_fail_nomem(n);
    }
    large_pages(b->raw, n);
    memcpy(b->raw, raw, n);
    uint8_t *shrunk = b->behind ? NULL : realloc(b->bytes, WAL_BLOCK_HEADER_BYTES + align8(stored));
    if (shrunk) b->bytes = shrunk;
  } else {
    memcpy(b->bytes + WAL_BLOCK_HEADER_BYTES, raw, n);
  }
  finish(b, stored ? BLOCK_ZSTD : BLOCK_RAW, stored ? stored : n);
  *out = b;
  return DW_OK;
}

int wal_block_take(const struct block_header *like, uint8_t *memory, size_t n, int level, struct wal_block **out) {
  int rc = check_payload(n);
  if (rc) return rc;
  if (may_shrink(memory + WAL_BLOCK_HEADER_BYTES, n, level)) {
    rc = wal_block_create(like, memory + WAL_BLOCK_HEADER_BYTES, n, level, out);
    if (rc == DW_OK) free(memory);
    return rc;
  }
  struct wal_block *b = calloc(1, sizeof *b);
  if (!b) return dw_fail_nomem(sizeof *b);
  atomic_init(&b->refs, 1);
  describe(b, like, n);
  b->bytes = memory;
  finish(b, BLOCK_RAW, n);
  *out = b;
  return DW_OK;
}

int wal_block_encrypt(struct block_encryptor *encryptor, struct wal_block **block) {
  struct wal_block *plain = *block;
  const uint8_t *payload = plain->bytes + WAL_BLOCK_HEADER_BYTES;
  const size_t stored = (size_t)plain->h.stored_bytes + WAL_SEAL_BYTES;
  const size_t total = WAL_BLOCK_HEADER_BYTES + align8(stored);
  const uint8_t *raw = plain->h.codec == BLOCK_RAW ? payload : plain->raw; /* if it is NULL, readers decrypt */
  struct wal_block *b = block_new(total + (raw ? plain->h.raw_bytes : 0));
  if (!b) return dw_fail_nomem(stored);
  b->h = plain->h;
  b->h.version = WAL_BLOCK_FEATURED;
  b->h.flags |= BLOCK_SEALED | BLOCK_FEATURE_ENCRYPTION;
  b->h.key_id = encryptor->key_id;
  b->h.stored_bytes = (uint32_t)stored;
  const int rc = block_encrypt(encryptor, &b->h, payload, b->bytes + WAL_BLOCK_HEADER_BYTES);
  if (rc) {
    wal_block_unref(b);
    return rc;
  }
  finish(b, b->h.codec, stored);
  b->raw_inside = true;
  if (raw) b->raw = memcpy(b->bytes + total, raw, b->h.raw_bytes);
  wal_block_unref(plain);
  *block = b;
  return DW_OK;
}

int wal_block_parse(const void *bytes, size_t n, struct wal_block **out) {
  struct block_header h;
  if (n < WAL_BLOCK_HEADER_BYTES)
    return dw_fail(DW_CORRUPT, "corrupt WAL block: %zu bytes are too few for a block header", n);
  int rc = block_header_decode(bytes, &h);
  if (rc) return rc;
  if (block_total_bytes(&h) != n)
    return dw_fail(DW_CORRUPT, "corrupt WAL block at LSN %llu: the header specifies %zu bytes, but the block has %zu",
                   (unsigned long long)h.first_lsn, block_total_bytes(&h), n);
  rc = block_payload_check(&h, bytes);
  if (rc) return rc;
  struct wal_block *b = block_new(n);
  if (!b) return dw_fail_nomem(n);
  b->h = h;
  memcpy(b->bytes, bytes, n);
  *out = b;
  return DW_OK;
}

int wal_block_rebuild(const struct block_header *like, const struct hash128 *prev, const void *stored,
                      struct wal_block **out) {
  struct block_header h = *like;
  size_t n = block_total_bytes(&h);
  struct wal_block *b = block_new(n);
  if (!b) return dw_fail_nomem(n);
  memset(b->bytes + n - 8, 0, 8); /* the padding is at the end of these */
  memcpy(b->bytes + WAL_BLOCK_HEADER_BYTES, stored, h.stored_bytes);
  h.payload_hash = hash128(stored, h.stored_bytes);
  block_header_seal(&h, prev, b->bytes);
  int rc = block_header_decode(b->bytes, &b->h);
  if (rc)
    wal_block_unref(b);
  else
    *out = b;
  return rc;
}

static int decompress(const struct wal_block *b, const uint8_t *stored, size_t stored_bytes, struct buf *scratch,
                      const uint8_t **out) {
  assert(b->h.raw_bytes <= WAL_MAX_RAW_BYTES); /* block_header_decode saw to it */
  /* A frame made by ZSTD_compressCCtx says how much it holds. Compared first, so that a lie costs no memory. */
  unsigned long long says = ZSTD_getFrameContentSize(stored, stored_bytes);
  if (says != b->h.raw_bytes)
    return dw_fail(
        DW_CORRUPT,
        "corrupt WAL block at LSN %llu: its zstd frame does not contain the %u bytes that the header specifies",
        (unsigned long long)b->h.first_lsn, b->h.raw_bytes);
  scratch->len = 0;
  int rc = buf_reserve(scratch, b->h.raw_bytes);
  if (rc) return rc;
  ZSTD_DCtx *d = thread_dctx();
  if (!d) return dw_fail_nomem(b->h.raw_bytes);
  size_t got = ZSTD_decompressDCtx(d, scratch->data, b->h.raw_bytes, stored, stored_bytes);
  if (ZSTD_isError(got) && ZSTD_getErrorCode(got) == ZSTD_error_memory_allocation)
    return dw_fail_nomem(b->h.raw_bytes); /* the block is as good as ever */
  if (ZSTD_isError(got))
    return dw_fail(DW_CORRUPT, "cannot decompress the WAL block at LSN %llu: zstd: %s",
                   (unsigned long long)b->h.first_lsn, ZSTD_getErrorName(got));
  if (got != b->h.raw_bytes)
    return dw_fail(DW_CORRUPT,
                   "corrupt WAL block at LSN %llu: it decompresses to %zu bytes, but the header specifies %u",
                   (unsigned long long)b->h.first_lsn, got, b->h.raw_bytes);
  scratch->len = got;
  *out = scratch->data;
  return DW_OK;
}

static int decrypt(const struct wal_block *b, struct buf *scratch, const uint8_t **out) {
  if (!(b->h.flags & BLOCK_FEATURE_ENCRYPTION))
    return dw_fail(DW_UNSUPPORTED,
                   "the WAL block at LSN %llu is encrypted (key %llu) in a way that only a newer release can read",
                   (unsigned long long)b->h.first_lsn, (unsigned long long)b->h.key_id);
  const size_t n = b->h.stored_bytes - WAL_SEAL_BYTES;
  struct buf compressed = {0}, *plain = b->h.codec == BLOCK_RAW ? scratch : &compressed;
  plain->len = 0;
  int rc = buf_reserve(plain, n);
  if (rc == DW_OK) rc = block_decrypt(&b->h, b->bytes + WAL_BLOCK_HEADER_BYTES, plain->data);
  if (rc == DW_OK) {
    plain->len = n;
    *out = scratch->data;
    if (plain == &compressed) rc = decompress(b, compressed.data, n, scratch, out);
  }
  buf_free(&compressed);
  return rc;
}

int wal_block_raw(const struct wal_block *b, struct buf *scratch, const uint8_t **out, size_t *n) {
  const uint8_t *stored = b->bytes + WAL_BLOCK_HEADER_BYTES;
  *n = b->h.raw_bytes;
  if (!b->raw && b->h.flags & BLOCK_SEALED) return decrypt(b, scratch, out);
  if (!b->raw && b->h.codec != BLOCK_RAW) return decompress(b, stored, b->h.stored_bytes, scratch, out);
  *out = b->raw ? b->raw : stored;
  return DW_OK;
}
