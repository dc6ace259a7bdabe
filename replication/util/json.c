/* See json.h. */
#include "replication/util/json.h"

#include <inttypes.h>
#include <stdio.h>

#include "replication/util/text.h"

bool json_null(cJSON *o, const char *name) {
  return cJSON_AddNullToObject(o, name);
}

bool json_bool(cJSON *o, const char *name, bool value) {
  return cJSON_AddBoolToObject(o, name, value);
}

bool json_bool_if(cJSON *o, const char *name, bool known, bool value) {
  return known ? json_bool(o, name, value) : json_null(o, name);
}

bool json_u64(cJSON *o, const char *name, uint64_t value) {
  char text[24];
  snprintf(text, sizeof text, "%" PRIu64, value);
  return cJSON_AddRawToObject(o, name, text);
}

bool json_u64_if(cJSON *o, const char *name, bool known, uint64_t value) {
  return known ? json_u64(o, name, value) : json_null(o, name);
}

bool json_i64_if(cJSON *o, const char *name, bool known, int64_t value) {
  char text[24];
  snprintf(text, sizeof text, "%" PRId64, value);
  return known ? cJSON_AddRawToObject(o, name, text) != NULL : json_null(o, name);
}

bool json_id(cJSON *o, const char *name, uint64_t id) {
  char text[24];
  snprintf(text, sizeof text, "%" PRIu64, id);
  return cJSON_AddStringToObject(o, name, text);
}

bool json_id_or_null(cJSON *o, const char *name, uint64_t id) {
  return id ? json_id(o, name, id) : json_null(o, name);
}

bool json_text(cJSON *o, const char *name, const char *text) {
  if (!text) return json_null(o, name);
  cJSON *added = cJSON_AddStringToObject(o, name, text);
  if (added) text_printable(added->valuestring);
  return added;
}

cJSON *json_append_object(cJSON *array) {
  cJSON *o = array ? cJSON_CreateObject() : NULL;
  return cJSON_AddItemToArray(array, o) ? o : NULL;
}

const char *json_get_text(const cJSON *o, const char *name, const char *otherwise) {
  char *text = cJSON_GetStringValue(cJSON_GetObjectItemCaseSensitive(o, name));
  if (text) text_printable(text);
  return text ? text : otherwise;
}

char *json_finish(cJSON *o, bool complete) {
  char *text = complete ? cJSON_PrintUnformatted(o) : NULL;
  cJSON_Delete(o);
  return text;
}

char *json_join(char *object, cJSON *more, bool complete, size_t *n) {
  char *text = json_finish(more, complete), *all = text_json_join(object, text, n);
  cJSON_free(text);
  return all;
}
