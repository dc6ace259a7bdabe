/* Runs a shell command as a child process, and lets the caller poll for its output and its end. */
#ifndef DW_WAL_BASE_PROCESS_SUBPROCESS_H
#define DW_WAL_BASE_PROCESS_SUBPROCESS_H

#include <stdbool.h>
#include <sys/types.h>

struct subprocess {
  pid_t pid;
  int output; /* the non-blocking read end of the command's standard output */
  bool exited;
  int status; /* as from waitpid, once it has exited; 0 if the host program ignores SIGCHLD or reaps all children */
};

/* Starts `command` with /bin/sh in a process group of its own, with default signal handling, with `environment`, and
 * without this process's file descriptors. Its standard error goes to `output` if `with_errors`, and is otherwise
 * discarded. After DW_OK, call subprocess_end. */
int subprocess_start(struct subprocess *, const char *command, char *const *environment, bool with_errors);
/* Never blocks. Wait for this, not for the end of the output: the command may leave a process that has the pipe open.
 */
bool subprocess_exited(struct subprocess *);
/* Sleeps for 10 ms, or until there is output if `until_output`. */
void subprocess_pause(const struct subprocess *, bool until_output);
/* Closes the output. Unless subprocess_exited has returned true, kills the process group and waits for its end. */
void subprocess_end(struct subprocess *);

#endif
