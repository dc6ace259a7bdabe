/* See config_json.h. */
#include "replication/server/config/config_json.h"

#include <cjson/cJSON.h>

#include "replication/util/text.h"

#define VERSION 1

/* Replaces unprintable bytes, because a path can contain any byte. */
static bool add_text(cJSON *to, const char *name, const char *text) {
  if (!text) return cJSON_AddNullToObject(to, name);
  cJSON *added = cJSON_AddStringToObject(to, name, text);
  if (added) text_printable(added->valuestring);
  return added;
}

static bool add_setting(cJSON *all, const struct config_merge *m, const struct config *now, const struct config *usual,
                        const struct option *o) {
  static const char *const sources[] = {
      [FROM_DEFAULT] = "default", [FROM_FILE] = "file", [FROM_FLAG] = "flag", [FROM_SET] = "set"};
  const struct config_origin *from = &now->origin[o - option_table];
  char room[OPTION_TEXT_BYTES];
  cJSON *one = cJSON_CreateObject();
  return cJSON_AddItemToArray(all, one) && add_text(one, "name", o->name) &&
         add_text(one, "value", option_text(now, o, room)) && add_text(one, "default", option_text(usual, o, room)) &&
         add_text(one, "source", sources[from->source]) &&
         (from->source != FROM_FILE || cJSON_AddNumberToObject(one, "line", from->line)) &&
         cJSON_AddBoolToObject(one, "live", o->live) &&
         (option_same(now, m->next, o) || add_text(one, "after_restart", option_text(m->next, o, room))) &&
         (!merge_needs_restart(m, o) || cJSON_AddTrueToObject(one, "waits_for_restart"));
}

char *config_json(const struct config_merge *m, const char *reload_error) {
  struct config now, usual;
  merge_now(m, &now);
  config_init(&usual, m->kind);
  cJSON *top = cJSON_CreateObject(), *all = NULL;
  bool good = cJSON_AddNumberToObject(top, "version", VERSION) && add_text(top, "file", now.file) &&
              add_text(top, "reload_error", reload_error);
  if (good) all = cJSON_AddArrayToObject(top, "settings");
  good = all != NULL;
  for (const struct option *o = option_table; good && o < option_table + option_count; o++)
    good = !merge_has(m, o) || add_setting(all, m, &now, &usual, o);
  char *text = good ? cJSON_PrintUnformatted(top) : NULL;
  cJSON_Delete(top);
  return text;
}
