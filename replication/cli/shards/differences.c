/* See differences.h. */
#include "replication/cli/shards/differences.h"

#include <stdlib.h>
#include <string.h>

#include "replication/cli/links/records.h"
#include "replication/server/resp/client/call.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/json.h"
#include "replication/util/text.h"

#define ASK_MS 10000u
#define NAME_BYTES 300u

/* ---- one shard's settings, as a JSON object with a hash of each definition by its name ---------------- */

static bool add_setting(cJSON *settings, dw_bytes name, const void *definition, size_t n) {
  char printable[NAME_BYTES], hex[33];
  const struct hash128 hash = hash128(definition, n);
  snprintf(printable, sizeof printable, "%.*s", (int)(name.size < NAME_BYTES ? name.size : NAME_BYTES),
           (const char *)name.data);
  text_printable(printable);
  hash128_hex(&hash, hex);
  return cJSON_AddStringToObject(settings, printable, hex);
}

static dw_bytes element(const struct resp_reader *reply, size_t i) {
  size_t n;
  const uint8_t *data = resp_reader_element(reply, i, &n);
  return (dw_bytes){n ? data : (const uint8_t *)"", n};
}

/* A line is "user NAME RULE...". Of a password's rule, only the "#" is kept. */
static bool take_users(const struct resp_reader *reply, cJSON *settings) {
  bool ok = true;
  for (size_t i = 0; ok && i < resp_reader_elements(reply); i++) {
    const dw_bytes line = element(reply, i);
    char *text = strndup(line.data, line.size), *name = text ? strchr(text, ' ') : NULL;
    for (char *mark = name; mark && (mark = strstr(mark, " #")); mark += 2)
      memset(mark + 2, '0', strcspn(mark + 2, " "));
    ok = name ? add_setting(settings, (dw_bytes){name + 1, strcspn(name + 1, " ")}, text, strlen(text)) : text != NULL;
    free(text);
  }
  return ok;
}

/* The reader has flattened the maps. A library's code is its last field, and the next library follows it. */
static bool take_libraries(const struct resp_reader *reply, cJSON *settings) {
  const size_t count = resp_reader_elements(reply);
  bool ok = true;
  for (size_t i = 2, first = 0; ok && i + 1 < count; i++) {
    const dw_bytes code = element(reply, i + 1);
    if (!bytes_are(element(reply, i), "library_code") || code.size < 2 || memcmp(code.data, "#!", 2) != 0) continue;
    ok = add_setting(settings, element(reply, first + 1), code.data, code.size);
    first = i + 2;
    i = first + 1;
  }
  return ok;
}

static cJSON *parse_reply(const struct resp_reader *reply) {
  return cJSON_ParseWithLength((const char *)reply->text.data, reply->text.len);
}

static bool add_text_setting(cJSON *settings, const char *name, const char *definition) {
  return definition && add_setting(settings, (dw_bytes){name, strlen(name)}, definition, strlen(definition));
}

static bool take_policies(const struct resp_reader *reply, cJSON *settings) {
  cJSON *all = parse_reply(reply), *policy;
  char name[NAME_BYTES];
  bool ok = true;
  cJSON_ArrayForEach(policy, all) {
    cJSON_DeleteItemFromObject(policy, "unprotected"); /* a state, and no setting */
    char *definition = cJSON_PrintUnformatted(policy);
    snprintf(name, sizeof name, "for the %s '%s'", field_text(policy, "kind"), field_text(policy, "name"));
    ok &= add_text_setting(settings, name, definition);
    cJSON_free(definition);
  }
  cJSON_Delete(all);
  return ok;
}

static bool take_residency(const struct resp_reader *reply, cJSON *settings) {
  cJSON *all = parse_reply(reply);
  const cJSON *rule;
  char name[NAME_BYTES];
  bool ok = true;
  cJSON_ArrayForEach(rule, field_list(all, "rules")) {
    snprintf(name, sizeof name, "for the prefix '%s'", field_text(rule, "prefix"));
    ok &= add_text_setting(settings, name, field_text(rule, "regions"));
  }
  cJSON_Delete(all);
  return ok;
}

static bool take_encryption(const struct resp_reader *reply, cJSON *settings) {
  cJSON *status = parse_reply(reply);
  const bool ok = !*field_text(status, "encryption_key") || add_text_setting(settings, "at rest", "");
  cJSON_Delete(status);
  return ok;
}

static const struct kind {
  const char *name;
  const char *const *request;
  bool (*take)(const struct resp_reader *, cJSON *settings); /* false: out of memory */
} kinds[] = {{"user", WORDS("ACL", "LIST"), take_users},
             {"policy", WORDS("DW.POLICY", "LIST"), take_policies},
             {"library", WORDS("FUNCTION", "LIST", "WITHCODE"), take_libraries},
             {"residency rule", WORDS("DW.RESIDENCY", "LIST"), take_residency},
             {"encryption", WORDS("DW.STATUS"), take_encryption}};

bool differences_parse_as_each_kind(const struct resp_reader *reply, cJSON *settings) {
  bool ok = true;
  for (size_t i = 0; ok && i < sizeof kinds / sizeof *kinds; i++) ok = kinds[i].take(reply, settings);
  return ok;
}

static int read_settings(const char *address, const struct kind *kind, cJSON *settings) {
  struct resp_client *client = NULL;
  const struct resp_reader *reply;
  int rc = resp_client_open_as(address, NULL, ASK_MS, &client);
  if (rc == DW_OK) rc = resp_client_send(client, kind->request);
  if (rc == DW_OK) rc = resp_client_read(client, &reply);
  if (rc == DW_OK && !kind->take(reply, settings)) rc = dw_fail_nomem(reply->text.len);
  resp_client_close(client);
  return rc;
}

/* ---- comparing --------------------------------------------------------------------------------------- */

static bool add_difference(cJSON *list, const struct kind *kind, const char *name, const char *text) {
  cJSON *o = json_append_object(list);
  return json_text(o, "kind", kind->name) && json_text(o, "name", name) && json_text(o, "text", text);
}

static void append_name(char *list, size_t cap, const char *name) {
  const size_t n = strlen(list);
  snprintf(list + n, cap - n, "%s%s", n ? ", " : "", name);
}

/* `shards` has the settings of each shard by its name. Only the first shard that has a setting reports it. */
static bool compare_setting(cJSON *list, const struct kind *kind, const cJSON *shards, const cJSON *owner,
                            const cJSON *setting) {
  char missing[300] = "", different[300] = "", text[1200];
  bool is_earlier = true;
  const cJSON *shard;
  cJSON_ArrayForEach(shard, shards) {
    const char *hash = field_text(shard, setting->string);
    is_earlier &= shard != owner;
    if (*hash && is_earlier) return true;
    if (!*hash) append_name(missing, sizeof missing, shard->string);
    if (*hash && strcmp(hash, setting->valuestring) != 0) append_name(different, sizeof different, shard->string);
  }
  if (!missing[0] && !different[0]) return true;
  snprintf(text, sizeof text, "%s %s of shard %s %s%s%s%s%s", kind->name, setting->string, owner->string,
           missing[0] ? "is missing on " : "", missing, missing[0] && different[0] ? " and " : "",
           different[0] ? "is different on " : "", different);
  return add_difference(list, kind, setting->string, text);
}

static bool add_shard(cJSON *list, const struct kind *kind, const struct deployed_shard *s, cJSON *shards) {
  char text[700];
  cJSON *settings = cJSON_AddObjectToObject(shards, s->entry.name);
  if (!settings || read_settings(s->primary, kind, settings) == DW_OK) return settings;
  snprintf(text, sizeof text, "cannot compare the %s settings of shard %s: %s", kind->name, s->entry.name,
           dw_last_error());
  cJSON_Delete(cJSON_DetachItemViaPointer(shards, settings));
  return add_difference(list, kind, "", text);
}

static bool compare_kind(cJSON *list, const struct kind *kind, const struct deployment *d,
                         const struct deployed_shard *extra) {
  cJSON *shards = cJSON_CreateObject();
  const cJSON *shard, *setting;
  bool ok = shards;
  for (size_t i = 0; ok && i < d->count; i++) ok = !d->shards[i].map || add_shard(list, kind, &d->shards[i], shards);
  ok = ok && (!extra || add_shard(list, kind, extra, shards));
  cJSON_ArrayForEach(shard, shards) {
    cJSON_ArrayForEach(setting, shard) ok = ok && compare_setting(list, kind, shards, shard, setting);
  }
  cJSON_Delete(shards);
  return ok;
}

cJSON *differences_find(const struct deployment *d, const struct deployed_shard *extra) {
  cJSON *list = cJSON_CreateArray();
  bool ok = list;
  for (size_t i = 0; ok && (d->count > 1 || extra) && i < sizeof kinds / sizeof *kinds; i++)
    ok = compare_kind(list, &kinds[i], d, extra);
  if (ok) return list;
  cJSON_Delete(list);
  return NULL;
}
