/* Reads a password from a file, the environment or the terminal. Arguments are not supported, because `ps` shows
 * them. */
#ifndef DW_FAILOVER_PASSWORD_INPUT_H
#define DW_FAILOVER_PASSWORD_INPUT_H

#include <stdbool.h>

#define SECRET_BYTES 1025u

struct secret {
  char text[SECRET_BYTES]; /* NUL-terminated; "" if there is no password */
};

/* Each function returns DW_OK, or DW_INVALID if the password is empty, longer than 1,024 bytes or more than one
 * line. No error message contains the password. */

/* Reads the file's only line, without the line ending. May also return DW_IO. */
int secret_from_file(const char *path, struct secret *);
/* Reads to the end of the file, or of the line if `typed`. `from` names the source in messages. */
int secret_from_fd(int fd, bool typed, const char *from, struct secret *);
/* Returns DW_NOT_FOUND, without a message, if the variable is unset or empty. */
int secret_from_environment(const char *variable, struct secret *);
/* Prompts on the controlling terminal with echo off. Returns DW_IO if there is no terminal. Only for single-threaded
 * programs. */
int secret_from_terminal(const char *prompt, struct secret *);

void secret_wipe(struct secret *);

#endif
