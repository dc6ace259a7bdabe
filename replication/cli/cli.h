/* What the commands of the `dabbawal` tool share: their arguments, and errors on stderr. */
#ifndef DW_CMD_CLI_H
#define DW_CMD_CLI_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

struct cli_option {
  const char *name;   /* "--from" */
  const char **value; /* takes one; NULL: a switch */
  bool *given;        /* may be NULL */
};

/* Takes `--name value`, `--name=value`, switches and up to `max` other arguments ("-" is one). Each mistake is a line on
 * stderr; false if there were any. */
bool cli_arguments(const char *command, int argc, char **argv, const struct cli_option *, size_t options,
                   const char **rest, size_t min, size_t max, size_t *count);

/* "dabbawal COMMAND: text" on stderr, on one line; returns code. */
int cli_fail(const char *command, int code, const char *fmt, ...) __attribute__((format(printf, 3, 4)));

/* Likewise; returns false. */
bool cli_wrong(const char *command, const char *fmt, ...) __attribute__((format(printf, 2, 3)));

/* A line on stderr if the text is a bare number, milliseconds, and seconds are likely: as doubtful_duration. NULL: not given. */
void cli_doubt(const char *command, const char *option, const char *text, uint64_t most_ms);

/* Exit codes are those of config.h. argv[0] is the command's name. */
int cli_status(int argc, char **argv);
int cli_config(int argc, char **argv);
int cli_top(int argc, char **argv);
int cli_doctor(int argc, char **argv);
int cli_load(int argc, char **argv);
int cli_export(int argc, char **argv);
int cli_diff(int argc, char **argv);
int cli_feed(int argc, char **argv);
int cli_consumer(int argc, char **argv);
int cli_checksum(int argc, char **argv);
int cli_wal(int argc, char **argv);
int cli_diverged(int argc, char **argv);
int cli_rejoin(int argc, char **argv);
int cli_hold(int argc, char **argv);
int cli_forget(int argc, char **argv);
int cli_member(int argc, char **argv);
int cli_cluster(int argc, char **argv);
int cli_policy(int argc, char **argv);
int cli_residency(int argc, char **argv);
int cli_link(int argc, char **argv);
int cli_merge(int argc, char **argv);
int cli_conflicts(int argc, char **argv);
int cli_prepared(int argc, char **argv);
int cli_plan(int argc, char **argv);
int cli_keys(int argc, char **argv);
int cli_erase(int argc, char **argv);
int cli_erasure(int argc, char **argv);
int cli_upgrade(int argc, char **argv);
int cli_backup(int argc, char **argv);
int cli_backups(int argc, char **argv);
int cli_restore(int argc, char **argv);
int cli_go_on(int argc, char **argv);
int cli_archive(int argc, char **argv);
int cli_archive_drill(int argc, char **argv);
int cli_new_identity(int argc, char **argv);
int cli_declare_copy(int argc, char **argv);
int cli_promote(int argc, char **argv);
int cli_switchover(int argc, char **argv);
int cli_drill(int argc, char **argv);
int cli_follow(int argc, char **argv);
int cli_pause(int argc, char **argv);
int cli_resume(int argc, char **argv);
int cli_release(int argc, char **argv);
int cli_audit(int argc, char **argv);
int cli_certs(int argc, char **argv);
int cli_user(int argc, char **argv);

/* Does what `dabbawal switchover` does, between two client addresses. A timeout of 0 selects the default. Prints the
 * new primary's answer to `out`, which may be NULL, and returns the exit code. */
int cli_hand_over(const char *from, const char *to, unsigned timeout_ms, FILE *out);

#endif
