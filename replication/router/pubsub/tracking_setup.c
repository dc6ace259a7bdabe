/* See tracking_setup.h. */
#include "replication/router/pubsub/tracking_setup.h"

#include <strings.h>

#include "dabbawal.h"
#include "replication/server/resp/protocol/codec.h"

struct words {
  struct buf encoded;
  size_t count, prefixes;
  bool off;
};

static bool is_word(const uint8_t *arg, size_t n, const char *word) {
  return n == strlen(word) && strncasecmp((const char *)arg, word, n) == 0;
}

/* Appends the command's arguments, or only its PREFIX options. */
static int add_words(struct words *w, const uint8_t *command, size_t size, bool only_prefixes) {
  struct resp_parser parser;
  const char *error;
  size_t used, n;
  bool is_prefix = false;
  resp_parser_init(&parser);
  int rc = resp_parse(&parser, command, size, &used, &error) == RESP_COMMAND ? DW_OK : DW_NO_MEMORY;
  for (size_t i = 0; rc == DW_OK && i < parser.argc; i++) {
    const uint8_t *arg = resp_arg_at(&parser, command, i, &n);
    const bool is_option = !is_prefix && is_word(arg, n, "prefix");
    w->off |= i == 2 && is_word(arg, n, "off");
    w->prefixes += is_option;
    if (!only_prefixes || is_option || is_prefix) {
      rc = resp_bulk(&w->encoded, arg, n);
      w->count++;
    }
    is_prefix = is_option;
  }
  resp_parser_free(&parser);
  return rc;
}

/* Prefixes add up, and the other options replace the earlier ones. BCAST without a prefix covers all keys. */
int tracking_setup_update(struct buf *setup, const uint8_t *command, size_t n) {
  struct words w = {0};
  int rc = add_words(&w, command, n, false);
  if (rc == DW_OK && w.prefixes && setup->len) rc = add_words(&w, setup->data, setup->len, true);
  setup->len = 0;
  if (rc == DW_OK && !w.off) rc = resp_array(setup, w.count + 1);
  if (rc == DW_OK && !w.off) rc = buf_append(setup, w.encoded.data, w.encoded.len);
  if (rc == DW_OK && !w.off) rc = resp_bulk_str(setup, "RESUME");
  buf_free(&w.encoded);
  return rc;
}
