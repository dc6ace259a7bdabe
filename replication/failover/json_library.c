/* See json_library.h. */
#define JSON_LIBRARY_REAL_NAMES
#include "replication/failover/json_library.h"

static struct json_functions json;

#define ROW(name) DYNLIB_FUNCTION(json, name)
static const struct dynlib_function functions[] = {JSON_FUNCTIONS(ROW){0}};
static struct dynlib library = {
    .file = "libcjson.so.1", .package = "libcjson1", .needed_by = "a coordinator", .functions = functions};

int json_library_load(void) {
  return dynlib_load(&library);
}

const struct json_functions *json_library(void) {
  (void)json_library_load();
  return &json;
}
