/* See config_json.h. */
#include "replication/server/config/config_json.h"

#include "replication/util/json.h"

#define VERSION 1

static bool add_setting(cJSON *all, const struct config_merge *m, const struct config *now, const struct config *usual,
                        const struct option *o) {
  static const char *const sources[] = {[FROM_DEFAULT] = "default",
                                        [FROM_FILE] = "file",
                                        [FROM_FLAG] = "flag",
                                        [FROM_SET] = "set",
                                        [FROM_ENVIRONMENT] = "environment"};
  const struct config_origin *from = &now->origin[o - option_table];
  char room[OPTION_TEXT_BYTES];
  cJSON *one = json_append_object(all);
  return json_text(one, "name", o->name) && json_text(one, "value", option_text(now, o, room)) &&
         json_text(one, "default", option_text(usual, o, room)) && json_text(one, "source", sources[from->source]) &&
         (from->source != FROM_FILE || json_u64(one, "line", from->line)) && json_bool(one, "live", o->live) &&
         (option_same(now, m->next, o) || json_text(one, "after_restart", option_text(m->next, o, room))) &&
         (!merge_needs_restart(m, o) || cJSON_AddTrueToObject(one, "waits_for_restart"));
}

char *config_json(const struct config_merge *m, const char *reload_error) {
  struct config now, usual;
  merge_now(m, &now);
  config_init(&usual, m->kind);
  cJSON *top = cJSON_CreateObject();
  bool good = json_u64(top, "version", VERSION) && json_text(top, "file", now.file) &&
              json_text(top, "reload_error", reload_error);
  cJSON *all = cJSON_AddArrayToObject(top, "settings");
  good = good && all;
  for (const struct option *o = option_table; good && o < option_table + option_count; o++)
    good = !merge_has(m, o) || add_setting(all, m, &now, &usual, o);
  return json_finish(top, good);
}
