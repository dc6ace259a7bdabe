/* Sends requests to a node and prints the results. Functions that return an exit code have printed their errors. */
#ifndef DW_CLI_REQUEST_H
#define DW_CLI_REQUEST_H

#include <cjson/cJSON.h>

#include "replication/cli/cli.h"
#include "wal/base/bytes.h"

#define WORDS(...) ((const char *const[]){__VA_ARGS__, NULL})

struct cmd;
struct resp_client;
struct resp_parser;

/* These wrap call.h, have its result codes, and print nothing. A request's words are separated by spaces. The caller
 * frees `reply`, which may be NULL in cli_request. */
int cli_request(const char *address, unsigned timeout_ms, const char *request, struct buf *reply);
/* The caller deletes *value. It is NULL after an error, and also if the reply is not JSON. */
int cli_request_json(const char *address, unsigned timeout_ms, const char *request, cJSON **value);
/* Returns true if the node reports suspended keys. The user may lack the permission to ask, so a failure gives false.
 */
bool cli_is_suspended(const char *address);
int cli_queue(struct resp_client *, size_t argc, const void *const *argv, const size_t *argl);
/* Puts a command's name and one argument in front of the last RESP command in `out`, which begins at `at`. */
int cli_wrap_command(struct buf *out, size_t at, const char *name, const void *argument, size_t bytes);
/* Describes the command that the parser has just found in `bytes`. The result uses `memory`. Errors: DW_NO_MEMORY. */
int cli_parsed_command(const struct resp_parser *, const uint8_t *bytes, struct buf *memory, struct cmd *);

/* Like cli_node, but prints the error, and the call owns the result. Use it at most once in a call. */
const char *cli_address(struct cli_call *, const char *node);
/* Returns the exit code for the result of a request. */
int cli_result(const struct cli_call *, int rc);

/* Like cli_request, for a node as the user has named it. Returns an exit code. */
int cli_ask(struct cli_call *, const char *node, unsigned timeout_ms, const char *request, struct buf *reply);
/* Sends a request to the node in the first argument, and passes the reply to `print`, or NULL if it is not JSON. */
int cli_show(struct cli_call *, unsigned timeout_ms, const char *request,
             int (*print)(const struct cli_call *, const cJSON *));

/* These send a request to the primary of the cluster that the first argument names. `words` ends with NULL. */
int cli_send(const struct cli_call *, const char *const *words);
int cli_change(const struct cli_call *, const char *const *words); /* also prints "OK" */
/* A `run` that calls cli_change with the two WORDS in the row's `data`, followed by up to three other arguments. */
int cli_forward(struct cli_call *);

int cli_print_json(const struct cli_call *, const cJSON *);
/* Returns `code`, or a failure if `code` is a success but the output could not be written. */
int cli_flush(const struct cli_call *, int code);

#endif
