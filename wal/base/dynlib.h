/* Libraries that are loaded at first use, so that a program which uses neither TLS nor a bucket links and runs without them.
 *
 * Whoever needs one lists its functions once, and gets a table of pointers with the types of the library's own header:
 *
 *   #define CURL_FUNCTIONS(F) F(curl_easy_init) F(curl_easy_perform)
 *   static struct { CURL_FUNCTIONS(LATE_POINTER) } curl;
 *   #define ROW(name) LATE_FUNCTION(curl, name)
 *   static const struct late_function functions[] = {CURL_FUNCTIONS(ROW){0}};
 *   static struct late_library library = {.file = "libcurl.so.4", .package = "libcurl4", .needed_by = "s3://", .functions = functions};
 *
 *   if (late_library_load(&library) == DW_OK) curl.curl_easy_init();
 *
 * A library is never unloaded. One that the program has linked is that very one.
 */
#ifndef DW_BASE_LATE_LIBRARY_H
#define DW_BASE_LATE_LIBRARY_H

#include <stdatomic.h>

struct late_function {
  const char *name; /* of the library, or of one that it depends on. NULL ends a list */
  void *pointer;    /* where its address goes */
};
#define LATE_POINTER(name) __typeof__(name) *(name);
#define LATE_FUNCTION(table, name) {#name, &(table).name},

struct late_library {
  const char *file;      /* with its version: "libssl.so.3" */
  const char *package;   /* Debian's, for the message */
  const char *needed_by; /* likewise: "TLS" */
  const struct late_function *functions;
  int (*begin)(void); /* once, when the table is filled and before anybody uses it; a DW_* code. It loads nothing. May be NULL */
  atomic_bool loaded;
};

/* DW_OK: the table may be used from now on. DW_UNSUPPORTED: the library or a function is missing; the message says which, and
 * what to install. What has failed is tried again by the next call. Any thread; one atomic load once it has succeeded. */
int late_library_load(struct late_library *);

#endif
