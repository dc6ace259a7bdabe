/* Passwords as programs come by them: from a file, the environment or the terminal, never from an argument, which `ps` shows. */
#ifndef DW_CMD_SECRET_H
#define DW_CMD_SECRET_H

#define SECRET_BYTES 1025u

struct secret {
  char text[SECRET_BYTES]; /* terminated; "": none */
};

/* All of them: DW_OK, or DW_INVALID if it is empty, has more than 1,024 bytes or more than one line. No message quotes it. */

/* The file's one line, without its end. Also DW_IO. */
int secret_from_file(const char *path, struct secret *);
/* DW_NOT_FOUND, and no message: the variable is not set, or empty. */
int secret_from_environment(const char *variable, struct secret *);
/* Asks at the process' terminal, which does not show what is typed. DW_IO: there is none. For programs with one thread. */
int secret_from_terminal(const char *prompt, struct secret *);

void secret_wipe(struct secret *);

#endif
