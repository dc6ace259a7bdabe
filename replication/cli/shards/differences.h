/* Compares what each shard keeps for itself, but clients expect on all: users, policies, libraries of functions,
 * residency rules, and whether the data is encrypted. Passwords cannot be compared, because each shard salts them. */
#ifndef DW_CLI_SHARDS_DIFFERENCES_H
#define DW_CLI_SHARDS_DIFFERENCES_H

#include <cjson/cJSON.h>

#include "replication/cli/shards/deployment.h"

/* Asks the reachable shards, and also `extra` unless that is NULL; only its name and primary are used. Returns an array
 * that the caller deletes, or NULL if memory runs out. Each element has a `kind`, a `name` and a `text` for people. A
 * list that a shard does not give is also an element, with an empty name. */
cJSON *differences_find(const struct deployment *, const struct deployed_shard *extra);

/* For the fuzzer. Adds the settings that each parser finds in a shard's reply, as a hash by a printable name. Returns
 * false if memory runs out. */
struct resp_reader;
bool differences_parse_as_each_kind(const struct resp_reader *, cJSON *settings);

#endif
