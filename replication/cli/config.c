/* `dabbawal config`: shows the settings of a running node with the source of each value, and changes them. */
#include <stdio.h>
#include <string.h>

#include "replication/cli/request.h"
#include "replication/server/config/config.h"
#include "replication/server/resp/client/call.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/json.h"
#include "replication/util/text.h"
#include "wal/base/status.h"

#define TIMEOUT_MS 10000u
#define VALUE_WIDTH 24 /* a longer value shifts the rest of its line to the right */

static struct { bool reset, reload, changed, json; } flag;

/* ---- asking ---------------------------------------------------------------------------------------- */

static int ask(const char *address, size_t argc, const void *const *argv, const size_t *argl, struct buf *text) {
  char kind = 0;
  const int rc = resp_call_argv(address, TIMEOUT_MS, argc, argv, argl, &kind, text);
  if (rc == DW_OK) return EXIT_OK;
  if (rc == DW_INVALID && dw_error_reason() == REASON_UNKNOWN_COMMAND)
    return cli_fail("config", EXIT_RUNTIME,
                    "%s runs an older release that cannot show or change its settings while running", address);
  return cli_fail("config", EXIT_RUNTIME, "%s", dw_last_error());
}

static int change(const char *address, const struct cli_call *c) {
  const char *verb = flag.reload ? "RELOAD" : flag.reset ? "RESET" : "SET";
  const void *argv[2 + 2 * OPTIONS_MAX] = {"DW.CONFIG", verb};
  size_t argl[2 + 2 * OPTIONS_MAX] = {9, strlen(verb)}, argc = 2;
  for (size_t i = 1; i < c->count && !flag.reload; i++) {
    const char *arg = c->word[i];
    const size_t n = strcspn(arg, "=");
    argv[argc] = arg, argl[argc++] = n;
    if (arg[n]) argv[argc] = arg + n + 1, argl[argc++] = strlen(arg + n + 1);
  }
  struct buf text = {0};
  const int code = ask(address, argc, argv, argl, &text);
  if (code == EXIT_OK && flag.reload && !flag.json) {
    char said[200];
    snprintf(said, sizeof said, "%.*s", (int)(text.len < sizeof said ? text.len : sizeof said),
             (const char *)text.data);
    text_printable(said);
    printf("Reloaded: %s.\n\n", strncmp(said, "OK ", 3) == 0 ? said + 3 : said);
  }
  buf_free(&text);
  return code;
}

/* ---- choosing -------------------------------------------------------------------------------------- */

/* Returns whether `arg` names this setting. The local option table only resolves aliases, because the node may run a
 * newer release with more settings. */
static bool names(const char *arg, const cJSON *setting) {
  const char *name = json_get_text(setting, "name", "");
  const size_t n = strcspn(arg, "="), k = option_find(arg, n);
  return k < option_count ? strcmp(option_table[k].name, name) == 0
                          : strlen(name) == n && strncasecmp(arg, name, n) == 0;
}

static bool all_known(const struct cli_call *c, const cJSON *settings) {
  bool good = true;
  for (size_t i = 1; i < c->count; i++) {
    const cJSON *one;
    const char *meant = NULL;
    bool known = false;
    cJSON_ArrayForEach(one, settings) {
      known |= names(c->word[i], one);
      if (!meant && close_spelling(c->word[i], json_get_text(one, "name", ""))) meant = json_get_text(one, "name", "");
    }
    if (!known)
      good = cli_wrong("config", "the node has no setting '%.80s'%s%s%s", c->word[i], meant ? ": did you mean " : "",
                       meant ? meant : "", meant ? "?" : "");
  }
  return good;
}

static bool wanted(const struct cli_call *c, const cJSON *setting) {
  bool named = c->count == 1;
  for (size_t i = 1; i < c->count; i++) named |= names(c->word[i], setting);
  if (strcmp(json_get_text(setting, "source", ""), "default") != 0 || field_true(setting, "waits_for_restart"))
    return named;
  return named && !flag.changed && !(flag.reload && c->count == 1);
}

/* ---- showing --------------------------------------------------------------------------------------- */

static void show_one(const cJSON *s, int name_width) {
  const char *source = json_get_text(s, "source", "?"), *later = json_get_text(s, "after_restart", "unset");
  const cJSON *line = cJSON_GetObjectItemCaseSensitive(s, "line");
  char from[40];
  if (cJSON_IsNumber(line))
    snprintf(from, sizeof from, "file, line %d", line->valueint);
  else
    snprintf(from, sizeof from, "%s", strcmp(source, "set") == 0 ? "set while running" : source);
  printf("%-*s  %-*s  %-17s  ", name_width, json_get_text(s, "name", "?"), VALUE_WIDTH, json_get_text(s, "value", "-"),
         from);
  if (field_true(s, "waits_for_restart"))
    printf("RESTART NEEDED to change to %s\n", later);
  else if (cJSON_HasObjectItem(s, "after_restart"))
    printf("live; after a restart: %s\n", later);
  else
    printf("%s\n", field_true(s, "live") ? "live" : "on restart");
}

static void show_table(const cJSON *top, const cJSON *settings) {
  const cJSON *one;
  const char *file = json_get_text(top, "file", NULL), *error = json_get_text(top, "reload_error", NULL);
  int width = (int)strlen("SETTING");
  bool any_set = false, any_file = false;
  cJSON_ArrayForEach(one, settings) {
    const size_t n = strlen(json_get_text(one, "name", "?"));
    if (n > (size_t)width && n < 64) width = (int)n;
    any_set |= strcmp(json_get_text(one, "source", ""), "set") == 0;
    any_file |= cJSON_HasObjectItem(one, "line");
  }
  printf("%-*s  %-*s  %-17s  %s\n", width, "SETTING", VALUE_WIDTH, "VALUE", "FROM", "CHANGES");
  cJSON_ArrayForEach(one, settings) show_one(one, width);
  if (any_set || error || (any_file && file)) printf("\n");
  if (any_set)
    printf("Settings changed while running are lost on restart. To keep them, add them to %s.\n",
           file ? file : "the node's flags");
  else if (any_file && file)
    printf("The configuration file is %s.\n", file);
  if (error) printf("THE LAST RELOAD FAILED and changed nothing: %s\n", error);
}

static int show_chosen(const struct cli_call *c, cJSON *top, cJSON *settings) {
  if (!all_known(c, settings)) return EXIT_RUNTIME;
  for (cJSON *one = settings->child, *next; one; one = next) {
    next = one->next;
    if (!wanted(c, one)) cJSON_Delete(cJSON_DetachItemViaPointer(settings, one));
  }
  if (!flag.json) return show_table(top, settings), EXIT_OK;
  return cli_print_json(c, top);
}

static int show(const char *address, const struct cli_call *c) {
  struct buf text = {0};
  int code = ask(address, 2, (const void *const[]){"DW.CONFIG", "SHOW"}, (const size_t[]){9, 4}, &text);
  cJSON *top = code ? NULL : cJSON_ParseWithLength((const char *)text.data, text.len);
  cJSON *settings = cJSON_GetObjectItemCaseSensitive(top, "settings");
  if (code == EXIT_OK)
    code = cJSON_IsArray(settings)
               ? show_chosen(c, top, settings)
               : cli_fail("config", EXIT_RUNTIME, "the reply from %s contains no list of settings", address);
  cJSON_Delete(top);
  buf_free(&text);
  return code;
}

/* The arguments are the node, and then NAME or NAME=VALUE. */
static int run(struct cli_call *c) {
  size_t values = 0;
  for (size_t i = 1; i < c->count; i++) values += strchr(c->word[i], '=') != NULL;
  if ((values > 0) + flag.reset + flag.reload > 1)
    return cli_fail("config", EXIT_CONFIG, "use only one of NAME=VALUE, --reset and --reload at a time");
  if (values && values != c->count - 1)
    return cli_fail(
        "config", EXIT_CONFIG,
        "cannot mix NAME and NAME=VALUE: give a value for every name to change settings, or for none to show them");
  if (flag.reset && c->count == 1) return cli_fail("config", EXIT_CONFIG, "--reset needs the NAME of a setting");
  if (!cli_address(c, c->word[0])) return EXIT_CONFIG;
  const int code = values || flag.reset || flag.reload ? change(c->address, c) : EXIT_OK;
  return code ? code : show(c->address, c);
}

/* clang-format off */
cli_table cli_config = {
  {"config", NULL, "HOST:PORT [NAME...]\nHOST:PORT NAME=VALUE...\nHOST:PORT --reset NAME...\nHOST:PORT --reload",
   1, 1 + OPTIONS_MAX, run, CLI_DIALS, "show or change the settings of a running node",
   "Shows each setting, the source of its value, and whether changing it requires a restart. NAME=VALUE changes "
   "settings that can be changed at run time. Either all of the given changes are applied or none is. They affect only "
   "this node and last until it stops. See docs/reference/configuration.md.",
   FLAGS(SWITCH("--reset", flag.reset, "undo run-time changes to the named settings, restoring the values from the "
                "flags and the configuration file"),
         SWITCH("--reload", flag.reload,
                "make the node reload its configuration file, as SIGHUP does, and report the result"),
         SWITCH("--changed", flag.changed, "omit settings that are left at their default"),
         SWITCH("--json", flag.json, "print the settings as JSON"))},
  {0}};
