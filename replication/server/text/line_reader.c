#include "replication/server/text/line_reader.h"

#include "wal/base/status.h"

/* Returns whether the CR before the LF is part of the line ending. In an empty line it always is, so empty lines do
 * not decide the file's line ending. */
static bool takes_cr(struct lines *l, bool cr, bool empty) {
  if (!l->binary || empty) return cr;
  if (!l->decided) l->crlf = cr;
  l->decided = true;
  if (cr != l->crlf && !l->told) {
    l->odd = cr ? "ends in CR LF, but earlier lines end in LF; the CR is stored as part of the value"
                : "ends in LF, but earlier lines end in CR LF; in this file, a CR before the LF is not stored as part "
                  "of the value";
    l->told = true;
  }
  return cr && l->crlf;
}

/* For a file without LF, returns whether it uses CR as its line ending. In binary mode a CR may be part of a value,
 * so it counts only if a tab follows, which suggests another record. */
static bool has_cr_lines(const struct lines *l, const uint8_t *s, size_t n) {
  const uint8_t *cr = memchr(s, '\r', l->binary ? n : n - 1);
  return cr && (!l->binary || memchr(cr, '\t', n - (size_t)(cr - s)));
}

static int give(struct lines *l, const uint8_t *s, size_t n, bool ended, line_fn fn, void *arg) {
  l->number++;
  l->odd = l->wrong = NULL;
  if (l->number == 1 && n && (l->cut || !ended) && has_cr_lines(l, s, n))
    l->wrong = "the lines end in CR alone: convert them with tr '\\r' '\\n'";
  bool cr = !l->cut && n && s[n - 1] == '\r';
  if (ended ? takes_cr(l, cr, n == cr) : cr && (!l->binary || l->crlf)) n--;
  int rc = fn(arg, s, n);
  l->cut = false;
  return rc;
}

int lines_feed(struct lines *l, const uint8_t *data, size_t n, line_fn fn, void *arg) {
  int rc = DW_OK;
  while (n && rc == DW_OK) {
    const uint8_t *lf = memchr(data, '\n', n);
    size_t len = lf ? (size_t)(lf - data) : n, step = len + (lf != NULL);
    if (lf && !l->part.len && !l->cut && len <= l->max) {
      rc = give(l, data, len, true, fn, arg);
    } else {
      size_t room = l->max - l->part.len;
      if (len > room) l->cut = true;
      rc = buf_append(&l->part, data, len < room ? len : room);
      if (rc == DW_OK && lf) {
        rc = give(l, l->part.data, l->part.len, true, fn, arg);
        l->part.len = 0;
      }
    }
    data += step;
    n -= step;
  }
  return rc;
}

int lines_finish(struct lines *l, line_fn fn, void *arg) {
  if (!l->part.len && !l->cut) return DW_OK;
  int rc = give(l, l->part.data, l->part.len, false, fn, arg);
  l->part.len = 0;
  return rc;
}

void lines_free(struct lines *l) {
  buf_free(&l->part);
}
