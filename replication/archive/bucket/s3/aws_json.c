/* See aws_json.h. */
#include "replication/archive/bucket/s3/aws_json.h"

#include <string.h>

#include "wal/base/process/dynlib.h"
#include "wal/base/rfc3339.h"
#include "wal/base/status.h"

int aws_temporary_keys(const char *id, const char *secret, const char *token, const char *expiration,
                       struct s3_keys *keys, int64_t *expires_s) {
  uint64_t ns = 0;
  if (!id || !id[0] || !secret || !secret[0])
    return dw_fail(DW_CORRUPT, "the reply has no AccessKeyId or no SecretAccessKey");
  if (expiration && rfc3339_parse(expiration, &ns) != DW_OK)
    return dw_fail(DW_CORRUPT, "the Expiration in the reply is not a time such as 2030-01-31T12:00:00Z");
  *expires_s = (int64_t)(ns / 1000000000u);
  return s3_keys_set(keys, aws_span_of(id), aws_span_of(secret), aws_span_of(token)) ? DW_CORRUPT : DW_OK;
}

#if __has_include(<cjson/cJSON.h>)
#include <cjson/cJSON.h>

#define JSON_FUNCTIONS(F) F(cJSON_ParseWithLength) F(cJSON_GetObjectItemCaseSensitive) F(cJSON_Delete)
static struct { JSON_FUNCTIONS(DYNLIB_POINTER) } json;

#define ROW(name) DYNLIB_FUNCTION(json, name)
static const struct dynlib_function functions[] = {JSON_FUNCTIONS(ROW){0}};
static struct dynlib library = {
    .file = "libcjson.so.1", .package = "libcjson1", .needed_by = "this credential source", .functions = functions};

static const char *text_of(const cJSON *object, const char *name) {
  const cJSON *member = json.cJSON_GetObjectItemCaseSensitive(object, name);
  return member ? member->valuestring : NULL;
}

static int read_object(const cJSON *object, enum aws_source_kind kind, struct s3_keys *keys, int64_t *expires_s) {
  const cJSON *version = json.cJSON_GetObjectItemCaseSensitive(object, "Version");
  if (kind == AWS_SOURCE_PROCESS && (!version || version->valueint != 1))
    return dw_fail(DW_CORRUPT, "the reply must have \"Version\": 1");
  return aws_temporary_keys(text_of(object, "AccessKeyId"), text_of(object, "SecretAccessKey"),
                            text_of(object, kind == AWS_SOURCE_PROCESS ? "SessionToken" : "Token"),
                            text_of(object, "Expiration"), keys, expires_s);
}

int aws_json_read(const void *text, size_t n, enum aws_source_kind kind, struct s3_keys *keys, int64_t *expires_s) {
  int rc = dynlib_load(&library);
  if (rc) return rc;
  cJSON *root = n ? json.cJSON_ParseWithLength(text, n) : NULL;
  if (!root) return dw_fail(DW_CORRUPT, "the reply is not JSON");
  rc = read_object(root, kind, keys, expires_s);
  for (const cJSON *member = root->child; member; member = member->next)
    if (member->valuestring) explicit_bzero(member->valuestring, strlen(member->valuestring));
  json.cJSON_Delete(root);
  return rc;
}

#else /* the library can be built without cJSON's headers */

int aws_json_read(const void *text, size_t n, enum aws_source_kind kind, struct s3_keys *keys, int64_t *expires_s) {
  (void)text, (void)n, (void)kind, (void)keys;
  *expires_s = 0;
  return dw_fail(DW_UNSUPPORTED, "this credential source is unavailable, because dabbawal was built without cJSON's "
                                 "headers (Debian's package libcjson-dev)");
}

#endif
