/* See load_command.h. */
#include "replication/cli/load/load_command.h"

#include <stdarg.h>
#include <stdio.h>

#include "engine/collections/encoding.h"
#include "replication/server/resp/protocol/codec.h"

void load_command_add(struct load_command *c, struct slice argument) {
  if (!c->argc++) c->bytes.len = 0;
  if (!c->rc) c->rc = resp_bulk(&c->bytes, argument.data, argument.n);
}

void load_command_word(struct load_command *c, const char *word) {
  load_command_add(c, (struct slice){(const uint8_t *)word, strlen(word)});
}

void load_command_format(struct load_command *c, const char *format, ...) {
  char text[64];
  va_list arguments;
  va_start(arguments, format);
  vsnprintf(text, sizeof text, format, arguments);
  va_end(arguments);
  load_command_word(c, text);
}

int load_command_send(struct load_command *c) {
  char header[32];
  if (!c->argc) return DW_OK;
  const size_t n = (size_t)snprintf(header, sizeof header, "*%zu\r\n", c->argc);
  c->argc = 0;
  if (!c->rc) c->rc = buf_splice(&c->bytes, 0, 0, &(struct slice){(const uint8_t *)header, n}, 1);
  return c->rc ? c->rc : c->send(c->arg, c->bytes.data, c->bytes.len);
}

/* ---- keys ------------------------------------------------------------------------------------------ */

void load_key_text(char text[LOAD_KEY_TEXT_BYTES], unsigned db, struct slice key) {
  size_t n = 0;
  text[n++] = '\'';
  for (size_t i = 0; i < key.n && i < LOAD_KEY_SHOWN_BYTES; i++) {
    const uint8_t byte = key.data[i];
    n += (size_t)snprintf(text + n, 5, byte < ' ' || byte > '~' || byte == '\\' ? "\\x%02x" : "%c", byte);
  }
  snprintf(text + n, LOAD_KEY_TEXT_BYTES - n, "%s' of database %u", key.n > LOAD_KEY_SHOWN_BYTES ? "..." : "", db);
}

/* An element of a list is database:u8 length:u8 key. A long key keeps one more byte than is shown. */
int load_keys_add(struct buf *list, unsigned db, struct slice key) {
  if (key.n > LOAD_KEY_SHOWN_BYTES) key.n = LOAD_KEY_SHOWN_BYTES + 1;
  const uint8_t head[] = {(uint8_t)db, (uint8_t)key.n};
  return buf_splice(list, list->len, 0, (const struct slice[]){{head, sizeof head}, key}, 2);
}

bool load_keys_next(struct slice *list, char text[LOAD_KEY_TEXT_BYTES]) {
  if (!list->n) return false;
  const uint8_t *first = list->data;
  const size_t n = 2u + first[1];
  load_key_text(text, first[0], (struct slice){first + 2, first[1]});
  while (list->n >= n && memcmp(list->data, first, n) == 0) *list = (struct slice){list->data + n, list->n - n};
  return true;
}
