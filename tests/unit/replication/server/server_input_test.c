/* Tests that input files in common encodings decode to the same bytes wherever they are split, and that the error
 * for an unsupported format names that format. */
#include <lzma.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>
#include <zlib.h>
#include <zstd.h>

#include "dabbawal.h"
#include "replication/server/text/input.h"
#include "tests/support/check_main.h"
#include "wal/base/bytes.h"
#include "wal/base/status.h"

static const char clean[] = "k\t\xc3\xa9\xe2\x82\xac\xf0\x9f\x98\x80\nlast";
#define CLEAN_BYTES (sizeof clean - 1)

static int read_all(int fd, struct buf *got) {
  struct input *in;
  int rc = input_open(fd, "it", &in);
  for (bool end = false; rc == DW_OK && !end;) {
    const uint8_t *p;
    size_t n;
    rc = input_next(in, &p, &n, &end);
    if (rc == DW_OK) rc = buf_append(got, p, n);
  }
  input_close(in);
  return rc;
}

/* As a file, and byte by byte, as a slow pipe gives it. */
static int take(const void *bytes, size_t n, struct buf *got) {
  int fd = memfd_create("input", 0), ends[2], rc;
  ck_assert_int_eq(write(fd, bytes, n), (ssize_t)n);
  lseek(fd, 0, SEEK_SET);
  got->len = 0;
  rc = read_all(fd, got);
  if (n > 4096) return rc;
  struct buf again = {0};
  struct input *in;
  ck_assert_int_eq(pipe(ends), 0);
  ck_assert_int_eq(input_open(ends[0], "it", &in), DW_OK);
  int piped = DW_OK;
  bool end = false;
  for (size_t at = 0; piped == DW_OK && !end;) {
    const uint8_t *p;
    size_t some;
    if (input_waits_for(in) >= 0 && ends[1] >= 0) {
      if (at < n)
        ck_assert_int_eq(write(ends[1], (const char *)bytes + at++, 1), 1);
      else
        close(ends[1]), ends[1] = -1;
    }
    piped = input_next(in, &p, &some, &end);
    if (piped == DW_OK) ck_assert_int_eq(buf_append(&again, p, some), DW_OK);
  }
  if (ends[1] >= 0) close(ends[1]);
  input_close(in);
  ck_assert_int_eq(piped, rc);
  if (rc == DW_OK) ck_assert(again.len == got->len && (!got->len || memcmp(again.data, got->data, got->len) == 0));
  buf_free(&again);
  return rc;
}

static void expect_clean(const void *bytes, size_t n, const char *what) {
  struct buf got = {0};
  ck_assert_msg(take(bytes, n, &got) == DW_OK, "%s: %s", what, dw_last_error());
  ck_assert_msg(got.len == CLEAN_BYTES && memcmp(got.data, clean, CLEAN_BYTES) == 0, "%s: %.*s", what, (int)got.len,
                (char *)got.data);
  buf_free(&got);
}

static void expect_refused(const void *bytes, size_t n, int code, const char *says) {
  struct buf got = {0};
  int rc = take(bytes, n, &got);
  ck_assert_msg(rc == code && strstr(dw_last_error(), says) && strncmp(dw_last_error(), "it: ", 4) == 0, "%s: %d %s",
                says, rc, dw_last_error());
  buf_free(&got);
}

static const uint16_t wide[] = {'k', '\t', 0xe9, 0x20ac, 0xd83d, 0xde00, '\n', 'l', 'a', 's', 't'};
#define WIDE (sizeof wide / sizeof *wide)

static size_t put_wide(uint8_t *out, bool big, bool mark) {
  size_t n = 0;
  for (size_t i = 0; i < WIDE + mark; i++) {
    uint16_t c = mark ? (i ? wide[i - 1] : 0xfeff) : wide[i];
    out[n++] = (uint8_t)(big ? c >> 8 : c);
    out[n++] = (uint8_t)(big ? c : c >> 8);
  }
  return n;
}

START_TEST(marks_and_utf16_are_taken_off) {
  static const uint8_t mark[] = {0xef, 0xbb, 0xbf};
  uint8_t text[100];
  expect_clean(clean, CLEAN_BYTES, "as it is");
  memcpy(text, mark, sizeof mark);
  memcpy(text + 3, clean, CLEAN_BYTES);
  expect_clean(text, 3 + CLEAN_BYTES, "UTF-8 with a mark");
  for (int big = 0; big < 2; big++) expect_clean(text, put_wide(text, big, true), big ? "UTF-16BE" : "UTF-16LE");
  struct buf got = {0};
  for (size_t zero = 0; zero < 2; zero++) { /* without a mark, as some exports write it */
    memset(text, 0, sizeof text);
    for (size_t i = 0; i < 10; i++) text[2 * i + zero] = (uint8_t) "key\tvalue\n"[i];
    ck_assert_int_eq(take(text, 20, &got), DW_OK);
    ck_assert(got.len == 10 && memcmp(got.data, "key\tvalue\n", 10) == 0);
  }
  /* What only looks a little like it: numbers of two bytes as a key. */
  ck_assert_int_eq(take("A\0B\0\t\0\1\n", 8, &got), DW_OK);
  ck_assert(got.len == 8 && memcmp(got.data, "A\0B\0\t\0\1\n", 8) == 0);
  static const char *const starts[] = {"", "\xef", "\xff", "P", "BZ", "\x1f", "\xef\xbb"};
  for (size_t i = 0; i < sizeof starts / sizeof *starts; i++) {
    ck_assert_int_eq(take(starts[i], strlen(starts[i]), &got), DW_OK);
    ck_assert_uint_eq(got.len, strlen(starts[i]));
  }
  buf_free(&got);
}
END_TEST

START_TEST(what_breaks_off_as_utf16_is_refused_with_its_place) {
  uint8_t text[100];
  size_t n = put_wide(text, false, true);
  expect_refused(text, n - 1, DW_CORRUPT, "at byte 22");
  expect_refused("\xff\xfe"
                 "a\0\x3d\xd8"
                 "b\0",
                 8, DW_CORRUPT, "at byte 4");
  expect_refused("\xff\xfe"
                 "a\0\0\xde",
                 6, DW_CORRUPT, "at byte 4");
  expect_refused("\xff\xfe\0\0a\0\0\0", 8, DW_UNSUPPORTED, "iconv -f UTF-32");
}
END_TEST

/* ---- packed ------------------------------------------------------------------------------------- */

enum { GZIP, XZ, ZSTD, PACKINGS };
static const char *const names[] = {"gzip", "xz", "zstd"};

static size_t pack(int how, const void *p, size_t n, uint8_t *out, size_t cap) {
  size_t at = 0;
  if (how == ZSTD) {
    ZSTD_CCtx *c = ZSTD_createCCtx();
    ZSTD_CCtx_setParameter(c, ZSTD_c_checksumFlag, 1);
    at = ZSTD_compress2(c, out, cap, p, n);
    ZSTD_freeCCtx(c);
    return at;
  }
  if (how == XZ) {
    ck_assert_int_eq(lzma_easy_buffer_encode(0, LZMA_CHECK_CRC32, NULL, p, n, out, &at, cap), LZMA_OK);
    return at;
  }
  z_stream z = {.next_in = (Bytef *)(uintptr_t)p, .avail_in = (uInt)n, .next_out = out, .avail_out = (uInt)cap};
  ck_assert_int_eq(deflateInit2(&z, 1, Z_DEFLATED, 31, 8, Z_DEFAULT_STRATEGY), Z_OK);
  ck_assert_int_eq(deflate(&z, Z_FINISH), Z_STREAM_END);
  at = z.total_out;
  deflateEnd(&z);
  return at;
}

START_TEST(packed_files_are_unpacked_by_content) {
  uint8_t packed[1000], text[100];
  for (int how = 0; how < PACKINGS; how++) {
    size_t n = pack(how, clean, CLEAN_BYTES, packed, sizeof packed);
    expect_clean(packed, n, names[how]);
    n = pack(how, text, put_wide(text, false, true), packed, sizeof packed); /* both */
    expect_clean(packed, n, names[how]);
    n = pack(how, clean, 3, packed, sizeof packed); /* pieces, one behind another */
    n += pack(how, clean + 3, CLEAN_BYTES - 3, packed + n, sizeof packed - n);
    expect_clean(packed, n, names[how]);
    expect_refused(packed, n - 3, DW_CORRUPT, "ends in the middle");
    packed[n - (how == ZSTD ? 2 : 7)] ^= 0x55; /* in a checksum */
    expect_refused(packed, n, DW_CORRUPT, "damaged");
  }
}
END_TEST

START_TEST(a_large_packed_file_comes_in_pieces) {
  const size_t n = 3u << 20;
  uint8_t *text = malloc(n), *packed = malloc(n);
  struct buf got = {0};
  for (size_t i = 0; i < n; i++) text[i] = (uint8_t)(i % 251 + i / 65536);
  for (int how = 0; how < PACKINGS; how++) {
    ck_assert_msg(take(packed, pack(how, text, n, packed, n), &got) == DW_OK, "%s", dw_last_error());
    ck_assert(got.len == n && memcmp(got.data, text, n) == 0);
  }
  buf_free(&got);
  free(text);
  free(packed);
}
END_TEST

START_TEST(other_packings_are_refused_by_name) {
  expect_refused("BZh91AY&SY....", 14, DW_UNSUPPORTED, "bzcat");
  expect_refused("PK\3\4........", 12, DW_UNSUPPORTED, "spreadsheet");
  expect_refused("\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1....", 12, DW_UNSUPPORTED, "tab-separated text");
  struct buf got = {0};
  ck_assert_int_eq(take("BZh9 is a key\tv\n", 16, &got), DW_OK);
  ck_assert_uint_eq(got.len, 16);
  buf_free(&got);
}
END_TEST

int main(void) {
  Suite *s = suite_create("input");
  TCase *t = tcase_create("input");
  tcase_set_timeout(t, 60);
  tcase_add_test(t, marks_and_utf16_are_taken_off);
  tcase_add_test(t, what_breaks_off_as_utf16_is_refused_with_its_place);
  tcase_add_test(t, packed_files_are_unpacked_by_content);
  tcase_add_test(t, a_large_packed_file_comes_in_pieces);
  tcase_add_test(t, other_packings_are_refused_by_name);
  suite_add_tcase(s, t);
  return check_main(s);
}
