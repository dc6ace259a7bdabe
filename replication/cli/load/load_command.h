/* Builds the commands that the loader sends, and records their keys for error messages. */
#ifndef DW_CLI_LOAD_LOAD_COMMAND_H
#define DW_CLI_LOAD_LOAD_COMMAND_H

#include "engine/collections/collection.h"

/* Takes one whole RESP command, which is valid during the call. A result other than DW_OK is passed on. */
typedef int (*load_send_fn)(void *arg, const uint8_t *command, size_t n);

/* Zero-initialize the struct, set the first two fields, and free `bytes` at the end. */
struct load_command {
  load_send_fn send;
  void *arg;
  size_t argc; /* 0: no command has been begun */
  struct buf bytes;
  int rc; /* the first failure to add an argument */
};

/* The first argument begins a command. Errors are reported by load_command_send. */
void load_command_add(struct load_command *, struct slice);
void load_command_word(struct load_command *, const char *);
void load_command_format(struct load_command *, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Sends the command, if one has been begun. */
int load_command_send(struct load_command *);

#define LOAD_KEY_SHOWN_BYTES 100u
#define LOAD_KEY_TEXT_BYTES (4 * LOAD_KEY_SHOWN_BYTES + 32)

/* Writes a text such as "'user:1' of database 0". Long keys are shortened, and unprintable bytes are escaped. */
void load_key_text(char text[LOAD_KEY_TEXT_BYTES], unsigned db, struct slice key);
/* Appends a key to a list. Lists may be concatenated. Returns DW_OK or DW_NO_MEMORY. */
int load_keys_add(struct buf *list, unsigned db, struct slice key);
/* Removes the first key, and any direct repetitions of it, and writes its text. Returns false if the list is empty. */
bool load_keys_next(struct slice *list, char text[LOAD_KEY_TEXT_BYTES]);

#endif
