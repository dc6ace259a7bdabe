/* See s3_xml.h. */
#include "replication/archive/bucket/s3/s3_xml.h"

#include <string.h>

#include "wal/base/bytes.h"
#include "wal/base/process/dynlib.h"
#include "wal/base/status.h"

int s3_xml_malformed(const char *why) {
  return dw_fail(DW_CORRUPT, "the reply is not the expected XML: %s", why);
}

#if __has_include(<expat.h>)
#include <expat.h>

#define DEPTH_MAX 16
#define NAME_MAX_BYTES 63

// clang-format off
#define EXPAT_FUNCTIONS(F) \
  F(XML_ParserCreate) F(XML_ParserFree) F(XML_SetUserData) F(XML_SetElementHandler) F(XML_SetCharacterDataHandler) \
  F(XML_SetStartDoctypeDeclHandler) F(XML_Parse) F(XML_StopParser) F(XML_GetErrorCode) F(XML_ErrorString)
// clang-format on
static struct { EXPAT_FUNCTIONS(DYNLIB_POINTER) } expat;

#define ROW(name) DYNLIB_FUNCTION(expat, name)
static const struct dynlib_function functions[] = {EXPAT_FUNCTIONS(ROW){0}};
static struct dynlib library = {
    .file = "libexpat.so.1", .package = "libexpat1", .needed_by = "s3://", .functions = functions};

int s3_xml_load(void) {
  return dynlib_load(&library);
}

struct walk {
  XML_Parser parser;
  const char *root;
  char path[DEPTH_MAX * (NAME_MAX_BYTES + 1) + 1]; /* "/Root/Child" */
  size_t depth;
  struct buf text;
  s3_xml_visitor *visit;
  void *arg;
  int rc; /* expat may call a few more handlers after it was stopped, so each of them checks this */
};

static void stop_on_error(struct walk *w, int rc) {
  w->rc = rc;
  if (rc) expat.XML_StopParser(w->parser, XML_FALSE);
}

static int enter(struct walk *w, const char *name) {
  const size_t n = strlen(name), at = strlen(w->path);
  if (n > NAME_MAX_BYTES || w->depth == DEPTH_MAX)
    return s3_xml_malformed("its elements are nested too deeply, or an element name is too long");
  if (w->depth == 0 && strcmp(name, w->root) != 0) return s3_xml_malformed("its root element has an unexpected name");
  w->path[at] = '/';
  memcpy(w->path + at + 1, name, n + 1);
  w->depth++, w->text.len = 0;
  return DW_OK;
}

static void on_start(void *arg, const char *name, const char **attributes) {
  struct walk *w = arg;
  const char *colon = strrchr(name, ':');
  (void)attributes;
  if (w->rc == DW_OK) stop_on_error(w, enter(w, colon ? colon + 1 : name));
}

static void on_end(void *arg, const char *name) {
  struct walk *w = arg;
  (void)name;
  if (w->rc) return;
  int rc = buf_append(&w->text, "", 1);
  if (rc == DW_OK && w->depth > 1) rc = w->visit(w->arg, w->path + strlen(w->root) + 2, (const char *)w->text.data);
  *strrchr(w->path, '/') = 0;
  w->depth--, w->text.len = 0;
  stop_on_error(w, rc);
}

static void on_text(void *arg, const char *text, int n) {
  struct walk *w = arg;
  if (w->rc == DW_OK) stop_on_error(w, buf_append(&w->text, text, (size_t)n));
}

/* Without a DOCTYPE there are no entities to expand or to fetch. */
static void on_doctype(void *arg, const char *name, const char *system_id, const char *public_id, int has_subset) {
  (void)name, (void)system_id, (void)public_id, (void)has_subset;
  stop_on_error(arg, s3_xml_malformed("it has a DOCTYPE, which is not allowed"));
}

int s3_xml_read(const void *xml, size_t n, const char *root, s3_xml_visitor *visit, void *arg) {
  const char *at = xml;
  const int rc = s3_xml_load();
  if (rc) return rc;
  if (n == 0 || n > S3_REPLY_MAX || memchr(xml, 0, n)) return s3_xml_malformed("it is empty, too long or binary");
  /* Stores send white space to keep a slow connection alive, and XML allows none before its declaration. */
  while (n && strchr(" \t\r\n", *at)) at++, n--;
  struct walk w = {.parser = expat.XML_ParserCreate(NULL), .root = root, .visit = visit, .arg = arg};
  if (!w.parser) return dw_fail_nomem(n);
  expat.XML_SetUserData(w.parser, &w);
  expat.XML_SetElementHandler(w.parser, on_start, on_end);
  expat.XML_SetCharacterDataHandler(w.parser, on_text);
  expat.XML_SetStartDoctypeDeclHandler(w.parser, on_doctype);
  if (expat.XML_Parse(w.parser, at, (int)n, XML_TRUE) != XML_STATUS_OK && w.rc == DW_OK) {
    const enum XML_Error error = expat.XML_GetErrorCode(w.parser);
    w.rc = error == XML_ERROR_NO_MEMORY ? dw_fail_nomem(n) : s3_xml_malformed(expat.XML_ErrorString(error));
  }
  expat.XML_ParserFree(w.parser);
  buf_free(&w.text);
  return w.rc;
}

#else /* the library can be built without expat's headers */

int s3_xml_load(void) {
  return dw_fail(
      DW_UNSUPPORTED,
      "s3:// is unavailable, because dabbawal was built without expat's headers (Debian's package libexpat1-dev)");
}

int s3_xml_read(const void *xml, size_t n, const char *root, s3_xml_visitor *visit, void *arg) {
  (void)xml, (void)n, (void)root, (void)visit, (void)arg;
  return s3_xml_load();
}

#endif
