/* Loads shared libraries on first use, so that a program that uses neither TLS nor a bucket links and runs without
 * them.
 *
 * A module lists the functions that it needs once, and gets a table of pointers with the types from the library's
 * header:
 *
 *   #define CURL_FUNCTIONS(F) F(curl_easy_init) F(curl_easy_perform)
 *   static struct { CURL_FUNCTIONS(DYNLIB_POINTER) } curl;
 *   #define ROW(name) DYNLIB_FUNCTION(curl, name)
 *   static const struct dynlib_function functions[] = {CURL_FUNCTIONS(ROW){0}};
 *   static struct dynlib library = {
 *       .file = "libcurl.so.4", .package = "libcurl4", .needed_by = "s3://", .functions = functions};
 *
 *   if (dynlib_load(&library) == DW_OK) curl.curl_easy_init();
 *
 * A library is never unloaded. If the program already links the library, that copy is used. */
#ifndef DW_WAL_BASE_PROCESS_DYNLIB_H
#define DW_WAL_BASE_PROCESS_DYNLIB_H

#include <stdatomic.h>

struct dynlib_function {
  const char *name; /* a symbol of the library or of one of its dependencies; NULL ends the list */
  void *pointer;    /* receives the symbol's address */
};
#define DYNLIB_POINTER(name) __typeof__(name) *(name);
#define DYNLIB_FUNCTION(table, name) {#name, &(table).name},

struct dynlib {
  const char *file;      /* includes the version: "libssl.so.3" */
  const char *package;   /* the Debian package, for error messages */
  const char *needed_by; /* the feature, for error messages: "TLS" */
  const struct dynlib_function *functions;
  /* Optional initializer. It is called after the table is filled and before its first use, and returns a DW_* code.
   * It must not call dynlib_load. */
  int (*begin)(void);
  atomic_bool loaded;
};

/* Loads the library and fills the table, which may be used after DW_OK. Returns DW_UNSUPPORTED if the library or a
 * function is missing; the message says which, and what to install. After a failure the next call tries again.
 * Thread-safe; after success a call costs one atomic load. */
int dynlib_load(struct dynlib *);
/* The same for a library that several features need. */
int dynlib_load_for(struct dynlib *, const char *needed_by);

#endif
