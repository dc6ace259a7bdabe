/* See s3_reply.h. One pass tells each element's end, with its path from the root and the text since the tag before. */
#include "replication/archive/s3_reply.h"

#include <stdlib.h>
#include <string.h>

#include "replication/text.h"
#include "wal/base/status.h"

#define DEPTH_MAX 16
#define TAG_MAX 63

struct xml {
  const char *at, *end;
  char path[DEPTH_MAX * (TAG_MAX + 1) + 1]; /* "/Root/Child" */
  size_t path_len, depth;
  struct buf text;
  int (*ended)(void *arg, const char *below_root, const char *text);
  void *arg;
};

static int malformed(const char *what) {
  return dw_fail(DW_CORRUPT, "the reply is no XML of S3: %s", what);
}

static bool skip(struct xml *x, const char *word) {
  size_t n = strlen(word);
  if ((size_t)(x->end - x->at) < n || memcmp(x->at, word, n) != 0) return false;
  x->at += n;
  return true;
}

static int skip_past(struct xml *x, const char *word, bool is_text) {
  const char *from = x->at, *found = memmem(from, (size_t)(x->end - from), word, strlen(word));
  if (!found) return malformed("it breaks off");
  x->at = found + strlen(word);
  return is_text ? buf_append(&x->text, from, (size_t)(found - from)) : DW_OK;
}

static int put_character(struct buf *text, uint32_t c) {
  static const uint8_t lead[] = {0, 0xc0, 0xe0, 0xf0};
  uint8_t bytes[4];
  size_t more = c < 0x80 ? 0 : c < 0x800 ? 1 : c < 0x10000 ? 2 : 3;
  for (size_t i = more; i > 0; i--, c >>= 6) bytes[i] = (uint8_t)(0x80 | (c & 0x3f));
  bytes[0] = (uint8_t)(lead[more] | c);
  return buf_append(text, bytes, more + 1);
}

static int read_entity(struct xml *x) {
  static const char *const names[] = {"amp;", "lt;", "gt;", "quot;", "apos;"};
  for (size_t i = 0; i < sizeof names / sizeof *names; i++)
    if (skip(x, names[i])) return buf_append(&x->text, &"&<>\"'"[i], 1);
  uint32_t base = skip(x, "#x") ? 16 : skip(x, "#") ? 10 : 0, c = 0;
  for (; x->at < x->end && c <= 0x10ffff; x->at++) {
    const char *digits = "0123456789abcdef";
    const char *digit = memchr(digits, *x->at >= 'A' && *x->at <= 'F' ? *x->at | 0x20 : *x->at, base);
    if (!digit) break;
    c = c * base + (uint32_t)(digit - digits);
  }
  if (!base || c > 0x10ffff || !skip(x, ";")) return malformed("an unknown entity");
  return put_character(&x->text, c ? c : 0xfffd); /* a key may hold a zero, a name here can't */
}

/* Leaves `at` behind the tag. The name is without the prefix of a namespace. */
static int read_tag(struct xml *x, char name[TAG_MAX + 1], bool *empty) {
  size_t n = 0;
  for (; x->at < x->end && !strchr(" \t\r\n/>", *x->at); x->at++) {
    if (n == TAG_MAX) return malformed("a name is too long");
    name[n++] = *x->at;
    if (*x->at == ':') n = 0;
  }
  name[n] = 0;
  for (char quote = 0; x->at < x->end && (quote || *x->at != '>'); x->at++)
    if (quote ? *x->at == quote : *x->at == '"' || *x->at == '\'') quote = quote ? '\0' : *x->at;
  if (!n || !skip(x, ">")) return malformed("a tag is not whole");
  *empty = x->at[-2] == '/';
  return DW_OK;
}

static int close_element(struct xml *x, const char *name) {
  char *last = strrchr(x->path, '/');
  if (!last || strcmp(last + 1, name) != 0) return malformed("an element is closed that is not open");
  int rc = buf_append(&x->text, "", 1);
  if (rc == DW_OK && x->depth > 1) rc = x->ended(x->arg, strchr(x->path + 1, '/') + 1, (const char *)x->text.data);
  *last = 0;
  x->path_len = (size_t)(last - x->path), x->depth--, x->text.len = 0;
  return rc;
}

static int read_element_tag(struct xml *x, const char *root, bool *over) {
  char name[TAG_MAX + 1];
  bool closes = skip(x, "/"), empty = false;
  int rc = read_tag(x, name, &empty);
  if (rc) return rc;
  if (!closes) {
    if (x->depth == DEPTH_MAX) return malformed("it nests too deep");
    if (x->depth == 0 && (*over || strcmp(name, root) != 0)) return malformed("it is of another kind");
    x->path[x->path_len++] = '/';
    memcpy(x->path + x->path_len, name, strlen(name) + 1);
    x->path_len += strlen(name), x->depth++, x->text.len = 0;
  }
  if (closes || empty) rc = close_element(x, name);
  *over = x->depth == 0;
  return rc;
}

static int read_document(const void *xml, size_t n, const char *root, int (*ended)(void *, const char *, const char *),
                         void *arg) {
  if (n == 0 || n > S3_REPLY_MAX || memchr(xml, 0, n)) return malformed("it is empty, too long or binary");
  struct xml x = {.at = xml, .end = (const char *)xml + n, .ended = ended, .arg = arg};
  bool over = false;
  int rc = DW_OK;
  while (rc == DW_OK && x.at < x.end) {
    if (*x.at != '<' && *x.at != '&')
      rc = buf_append(&x.text, x.at++, 1);
    else if (skip(&x, "&"))
      rc = read_entity(&x);
    else if (skip(&x, "<?"))
      rc = skip_past(&x, "?>", false);
    else if (skip(&x, "<!--"))
      rc = skip_past(&x, "-->", false);
    else if (skip(&x, "<![CDATA["))
      rc = skip_past(&x, "]]>", true);
    else if (skip(&x, "<!"))
      rc = malformed("it has a DOCTYPE");
    else
      x.at++, rc = read_element_tag(&x, root, &over);
  }
  buf_free(&x.text);
  return rc || over ? rc : malformed("it breaks off");
}

/* ---- errors ---- */

static int error_element(void *arg, const char *path, const char *text) {
  struct s3_error *e = arg;
  if (strcmp(path, "Code") == 0) text_clean(e->code, sizeof e->code, text);
  if (strcmp(path, "Message") == 0) text_clean(e->message, sizeof e->message, text);
  if (strcmp(path, "Region") == 0) text_clean(e->region, sizeof e->region, text);
  return DW_OK;
}

bool s3_error_read(const void *xml, size_t n, struct s3_error *e) {
  *e = (struct s3_error){0};
  if (read_document(xml, n, "Error", error_element, e) == DW_OK) return true;
  *e = (struct s3_error){0};
  return false;
}

/* ---- pages ---- */

struct page_reader {
  struct buf entries;
  char *name, *next;
  uint64_t bytes;
  bool has_bytes, says_whether_cut, cut, cold;
};

static int keep_text(char **kept, const char *text, size_t max) {
  if (strlen(text) > max) return malformed("a key or a token is too long");
  free(*kept);
  return (*kept = strdup(text)) ? DW_OK : dw_fail_nomem(strlen(text));
}

static int end_entry(struct page_reader *r, bool folder) {
  if (!r->name || !r->name[0] || (!folder && !r->has_bytes)) return malformed("an entry lacks its key or its size");
  const struct bucket_entry entry = {r->name, folder ? 0 : r->bytes, folder, r->cold};
  int rc = buf_append(&r->entries, &entry, sizeof entry);
  if (rc == DW_OK) r->name = NULL, r->has_bytes = r->cold = false;
  return rc;
}

static int page_element(void *arg, const char *path, const char *text) {
  struct page_reader *r = arg;
  if (strcmp(path, "Contents/Key") == 0 || strcmp(path, "CommonPrefixes/Prefix") == 0)
    return keep_text(&r->name, text, S3_KEY_MAX);
  if (strcmp(path, "NextContinuationToken") == 0) return keep_text(&r->next, text, S3_PAGE_TOKEN_MAX);
  if (strcmp(path, "Contents") == 0) return end_entry(r, false);
  if (strcmp(path, "CommonPrefixes") == 0) return end_entry(r, true);
  if (strcmp(path, "Contents/StorageClass") == 0)
    r->cold = strcmp(text, "GLACIER") == 0 || strcmp(text, "DEEP_ARCHIVE") == 0;
  if (strcmp(path, "Contents/Size") == 0) {
    size_t digits = strspn(text, "0123456789");
    if (digits == 0 || digits > 18 || text[digits]) return malformed("a size is no number");
    r->bytes = strtoull(text, NULL, 10), r->has_bytes = true;
  } else if (strcmp(path, "IsTruncated") == 0) {
    r->cut = strcmp(text, "true") == 0;
    r->says_whether_cut = r->cut || strcmp(text, "false") == 0;
  }
  return DW_OK;
}

static int by_name(const void *a, const void *b) {
  return strcmp(((const struct bucket_entry *)a)->name, ((const struct bucket_entry *)b)->name);
}

int s3_page_read(const void *xml, size_t n, struct s3_page *page) {
  struct page_reader r = {0};
  int rc = read_document(xml, n, "ListBucketResult", page_element, &r);
  if (rc == DW_OK && !r.says_whether_cut) rc = malformed("a listing does not say whether it goes on");
  if (rc == DW_OK && r.cut && (!r.next || !r.next[0]))
    rc = dw_fail(DW_CORRUPT, "a listing goes on and does not say where: the store has to know ListObjectsV2");
  free(r.name);
  if (!r.cut) free(r.next), r.next = NULL;
  *page = (struct s3_page){(struct bucket_entry *)r.entries.data, r.entries.len / sizeof *page->entries, r.next};
  if (rc)
    s3_page_free(page);
  else if (page->count)
    qsort(page->entries, page->count, sizeof *page->entries, by_name);
  return rc;
}

void s3_page_free(struct s3_page *page) {
  for (size_t i = 0; i < page->count; i++) free((char *)page->entries[i].name);
  free(page->entries);
  free(page->next);
  *page = (struct s3_page){0};
}
