/* The arguments of `dabbawal member` and `dabbawal cluster`, and `member list`. */
#include "replication/cli/cluster/member.h"

#include <stdlib.h>
#include <string.h>

#include "dabbawal.h"
#include "replication/cli/async_query.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/status_query.h"
#include "replication/server/config/config.h"
#include "replication/server/resp/client/call.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/text.h"
#include "wal/base/status.h"

#define LIST_MS 5000u
#define DOUBTFUL_MS 600000u /* a duration without a unit draws a warning if it is at most this as seconds */

struct arguments {
  const char *word[1 + CLUSTER_SETTINGS]; /* the first is NODE */
  size_t words;
  bool json, no_wait;
};

static int run_list(struct member_session *s, const struct arguments *a) {
  struct buf json = {0};
  char kind = 0;
  const int rc = resp_call(s->node, LIST_MS, "DW.MEMBER LIST", &kind, &json);
  cJSON *membership = rc ? NULL : status_query_parse_json((const char *)json.data);
  int code = EXIT_OK;
  if (rc && dw_error_reason() == REASON_UNKNOWN_COMMAND) {
    code = cli_fail(s->command, EXIT_RUNTIME, "%s runs an older release that does not have this command", s->node);
  } else if (rc) {
    code = cli_fail(s->command, EXIT_RUNTIME, "%s", dw_last_error());
  } else if (!field_list(membership, "members")) {
    code = cli_fail(s->command, EXIT_RUNTIME, "%s: the reply is not a list of members; check the address", s->node);
  } else if (a->json) {
    text_printable((char *)json.data);
    puts((const char *)json.data);
  } else {
    member_summary_print(stdout, membership);
    member_table_print(stdout, membership);
  }
  if (code == EXIT_OK && (fflush(stdout) != 0 || ferror(stdout)))
    code = cli_fail(s->command, EXIT_RUNTIME, "cannot write the list to standard output");
  cJSON_Delete(membership);
  buf_free(&json);
  return code;
}

/* Normalizes the address of a member. Prints an error and returns false if other nodes could not connect to it. */
static bool take_address(const char *command, const char *text, char out[DW_ADDRESS_BYTES]) {
  char *address = parse_address(text);
  if (!address) return cli_wrong(command, "%s", dw_last_error());
  const bool usable = field_is_address(address), fits = strlen(address) < DW_ADDRESS_BYTES;
  snprintf(out, DW_ADDRESS_BYTES, "%s", address);
  free(address);
  if (!usable)
    return cli_wrong(command,
                     "other nodes cannot connect to '%.100s'; give the node's --listen port with a host name or IP "
                     "address, not a wildcard",
                     text);
  return fits || cli_wrong(command, "a member's address can have at most %d bytes", DW_ADDRESS_BYTES - 1);
}

const char *member_value_of(const char *word, const char *name) {
  const size_t n = strlen(name);
  return strncmp(word, name, n) == 0 && word[n] == '=' ? word + n + 1 : NULL;
}

bool member_check_number(const char *command, const char *name, const char *value) {
  uint64_t number;
  return parse_number(value, 0, UINT32_MAX, &number) ||
         cli_wrong(command, "%s: '%.50s' is not a valid number", name, value);
}

bool member_check_duration(const char *command, const char *name, const char *value) {
  uint64_t ms;
  if (!parse_duration_ms(value, &ms))
    return cli_wrong(command, "%s: '%.50s' is not a duration such as 2s", name, value);
  cli_doubt(command, name, value, DOUBTFUL_MS);
  return true;
}

static int begin_and_send(struct member_session *s, const char *const *words) {
  const int code = member_begin(s);
  return code ? code : member_send(s, words);
}

static int run_add(struct member_session *s, const struct arguments *a) {
  char address[DW_ADDRESS_BYTES];
  if (!take_address(s->command, a->word[1], address)) return EXIT_CONFIG;
  const int code = member_begin(s);
  return code ? code : member_add(s, address, !a->no_wait);
}

static int run_remove(struct member_session *s, const struct arguments *a) {
  return begin_and_send(s, (const char *[]){"DW.MEMBER", "REMOVE", a->word[1], NULL});
}

static int move_member(struct member_session *s, const char *member, const char *text) {
  char address[DW_ADDRESS_BYTES];
  if (!take_address(s->command, text, address)) return EXIT_CONFIG;
  int code = member_begin(s);
  if (code == EXIT_OK) code = member_check_address(s, address);
  return code ? code : member_send(s, (const char *[]){"DW.MEMBER", "SET", member, "address", address, NULL});
}

static int run_set(struct member_session *s, const struct arguments *a) {
  const char *priority = member_value_of(a->word[2], "priority"), *region = member_value_of(a->word[2], "region"),
             *address = member_value_of(a->word[2], "address"), *max_lag = member_value_of(a->word[2], "max-lag");
  const char *confirmed = member_value_of(a->word[2], "confirmed-region");
  if (confirmed)
    return begin_and_send(s, (const char *[]){"DW.MEMBER", "SET", a->word[1], "confirmed-region", confirmed, NULL});
  if (address) return move_member(s, a->word[1], address);
  if (!priority && !region && !max_lag)
    return cli_fail(s->command, EXIT_CONFIG,
                    "'%.50s' is not priority=N, region=NAME, confirmed-region=NAME, address=HOST:PORT or max-lag=TIME",
                    a->word[2]);
  if (priority && !member_check_number(s->command, "priority", priority)) return EXIT_CONFIG;
  if (max_lag && !member_check_duration(s->command, "max-lag", max_lag)) return EXIT_CONFIG;
  const char *name = priority ? "priority" : region ? "region" : "max-lag";
  return begin_and_send(
      s, (const char *[]){"DW.MEMBER", "SET", a->word[1], name, member_value_of(a->word[2], name), NULL});
}

static int run_cluster_set(struct member_session *s, const struct arguments *a) {
  return cluster_set(s, a->word + 1, a->words - 1);
}

struct verb {
  const char *name, *command;
  int (*run)(struct member_session *, const struct arguments *);
  size_t least_words, most_words, first_option, options;
};

/* argv[0] is the verb. */
static int run_verb(const struct verb *v, int argc, char **argv) {
  struct member_session s = {.command = v->command};
  struct arguments a = {0};
  struct dial_access access;
  const char *timeout = NULL;
  const struct cli_option options[] = {{"--json", NULL, &a.json},
                                       {"--force", NULL, &s.force},
                                       {"--timeout", &timeout, NULL},
                                       {"--no-wait", NULL, &a.no_wait}};
  uint64_t ms = 0;
  if (!cli_arguments(v->command, argc, argv, options + v->first_option, v->options, a.word, v->least_words,
                     v->most_words, &a.words))
    return EXIT_CONFIG;
  if (timeout && (!parse_duration_ms(timeout, &ms) || ms == 0 || ms > 86400000))
    return cli_fail(v->command, EXIT_CONFIG, "--timeout: '%.50s' is not a duration from 1 ms to 24 h", timeout);
  cli_doubt(v->command, "--timeout", timeout, MEMBER_TIMEOUT_MS);
  char *node = cli_node(a.word[0]);
  if (!node) return cli_fail(v->command, EXIT_CONFIG, "%s", dw_last_error());
  if (!dial_is_local(node)) (void)cli_access_get(&access); /* a password prompt does not count towards --timeout */
  s.node = node;
  s.timeout_ms = (unsigned)ms;
  s.began_ms = async_query_now_ms();
  const int code = v->run(&s, &a);
  cJSON_Delete(s.status);
  free(node);
  return code;
}

int cli_member(int argc, char **argv) {
  static const struct verb verbs[] = {{"list", "member list", run_list, 1, 1, 0, 1},
                                      {"add", "member add", run_add, 2, 2, 1, 3},
                                      {"remove", "member remove", run_remove, 2, 2, 1, 2},
                                      {"set", "member set", run_set, 3, 3, 1, 2}};
  for (size_t i = 0; argc > 1 && i < sizeof verbs / sizeof *verbs; i++)
    if (strcmp(argv[1], verbs[i].name) == 0) return run_verb(&verbs[i], argc - 1, argv + 1);
  return cli_fail("member", EXIT_CONFIG, "expected list, add, remove or set: see dabbawal member --help");
}

int cli_cluster(int argc, char **argv) {
  static const struct verb set = {"set", "cluster set", run_cluster_set, 2, 1 + CLUSTER_SETTINGS, 1, 2};
  if (argc > 1 && strcmp(argv[1], set.name) == 0) return run_verb(&set, argc - 1, argv + 1);
  return cli_fail("cluster", EXIT_CONFIG, "expected set: see dabbawal cluster --help");
}
