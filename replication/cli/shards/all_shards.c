/* See all_shards.h. */
#include "replication/cli/shards/all_shards.h"

#include <stdlib.h>

#include "replication/cli/request.h"
#include "replication/cli/shards/deployment.h"
#include "replication/server/config/config.h"

bool all_shards_flag;

static int run_on(const struct cli_call *c, const struct deployed_shard *s, int (*run)(struct cli_call *)) {
  struct cli_call one = *c;
  one.word[0] = s->primary;
  one.address = NULL;
  printf("%s: ", s->entry.name);
  fflush(stdout);
  const int code = s->map ? run(&one) : cli_fail(c->name, EXIT_RUNTIME, "%s", s->error.text);
  if (code) printf("FAILED on shard %s\n", s->entry.name);
  free(one.address);
  return code;
}

int all_shards_run(struct cli_call *c, int (*run)(struct cli_call *)) {
  struct deployment *d;
  if (deployment_look(c->word[0], &d)) return cli_fail(c->name, EXIT_RUNTIME, "%s", dw_last_error());
  if (!d) return run(c);
  const size_t count = d->count;
  size_t failed = 0;
  int code = cli_result(c, deployment_check_named(d));
  if (code) {
    deployment_free(d);
    return code;
  }
  for (size_t i = 0; i < count && code != EXIT_CONFIG; i++) /* invalid arguments are the same for all shards */
    failed += (code = run_on(c, &d->shards[i], run)) != EXIT_OK;
  deployment_free(d);
  fflush(stdout);
  if (code == EXIT_CONFIG || !failed) return code;
  return cli_fail(c->name, EXIT_RUNTIME, "the command failed on %zu of %zu shards", failed, count);
}

bool all_shards_lack_login(const char *node) {
  struct deployment *d;
  bool lacks = false;
  if (deployment_look(node, &d) || !d) return false;
  for (size_t i = 0; d->count > 1 && i < d->count; i++)
    if (d->shards[i].map) lacks |= !d->shards[i].map->login.user[0] && !d->shards[i].map->login.credentials[0];
  deployment_free(d);
  return lacks;
}

int all_shards_if_asked(struct cli_call *c, int (*run)(struct cli_call *)) {
  return all_shards_flag ? all_shards_run(c, run) : run(c);
}
