#include "replication/server/text/input.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "replication/server/text/input_decompress.h"
#include "replication/server/text/input_encoding.h"
#include "wal/base/status.h"

#define CHUNK_BYTES 262144u

struct input {
  int fd;
  char name[300];
  uint64_t read_bytes;
  uint8_t *raw; /* bytes read from the file; [at, len) is not processed yet */
  size_t at, len;
  bool file_end, known;            /* known: the compression format has been detected */
  struct decompressor *compressed; /* NULL if the file is not compressed */
  uint8_t *plain;                  /* the decompressor's output */
  struct decoder text;
};

int input_open(int fd, const char *name, struct input **out) {
  struct input *in = calloc(1, sizeof *in);
  uint8_t *raw = malloc(CHUNK_BYTES);
  if (!in || !raw) {
    free(in);
    free(raw);
    close(fd);
    return dw_fail_nomem(sizeof *in + CHUNK_BYTES);
  }
  in->fd = fd;
  in->raw = raw;
  snprintf(in->name, sizeof in->name, "%s", name);
  *out = in;
  return DW_OK;
}

void input_close(struct input *in) {
  if (!in) return;
  close(in->fd);
  decompressor_free(in->compressed);
  decoder_free(&in->text);
  free(in->plain);
  free(in->raw);
  free(in);
}

void input_set_encoding(struct input *in, const char *charset) {
  in->text.charset = charset;
}

static bool wants_file(const struct input *in) {
  return !in->file_end && (!in->known || (in->at == in->len && !decompressor_has_more(in->compressed)));
}

int input_waits_for(const struct input *in) {
  return wants_file(in) ? in->fd : -1;
}

uint64_t input_read_bytes(const struct input *in) {
  return in->read_bytes;
}

/* Appends to the unprocessed bytes. There are some only while the file is still too short to detect its format. */
static int read_file(struct input *in) {
  if (in->at == in->len) in->at = in->len = 0;
  ssize_t n = read(in->fd, in->raw + in->len, CHUNK_BYTES - in->len);
  if (n < 0) return errno == EINTR || errno == EAGAIN ? DW_OK : dw_fail_errno(errno, "cannot read the input");
  in->len += (size_t)n;
  in->read_bytes += (uint64_t)n;
  in->file_end = n == 0;
  return DW_OK;
}

static int detect_compression(struct input *in) {
  int rc = decompressor_find(in->raw, in->len, in->file_end, &in->known, &in->compressed);
  if (rc || !in->compressed) return rc;
  in->plain = malloc(CHUNK_BYTES);
  return in->plain ? DW_OK : dw_fail_nomem(CHUNK_BYTES);
}

/* Returns the next bytes, decompressed if necessary. */
static int next_plain(struct input *in, const uint8_t **bytes, size_t *n, bool *end) {
  size_t used = in->len - in->at;
  *bytes = in->raw + in->at;
  *n = used;
  *end = in->file_end;
  int rc = DW_OK;
  if (in->compressed) {
    *bytes = in->plain;
    *n = CHUNK_BYTES;
    rc = decompressor_run(in->compressed, in->raw + in->at, &used, in->file_end, in->plain, n, end);
  }
  in->at += used;
  return rc;
}

int input_next(struct input *in, const uint8_t **bytes, size_t *n, bool *end) {
  *n = 0;
  *end = false;
  int rc = wants_file(in) ? read_file(in) : DW_OK;
  if (rc == DW_OK && !in->known) rc = detect_compression(in);
  if (rc == DW_OK && in->known) {
    rc = next_plain(in, bytes, n, end);
    if (rc == DW_OK) rc = decoder_run(&in->text, bytes, n, *end);
  }
  return rc ? dw_fail_prefix(rc, "%s", in->name) : DW_OK;
}
