/* The master key of the tests that run with encryption. */
#ifndef DW_TESTS_SUPPORT_MASTER_KEY_H
#define DW_TESTS_SUPPORT_MASTER_KEY_H

#include <stdio.h>
#include <string.h>

#include "wal/crypto/key_ring.h"

#define TEST_KEY_COMMAND "echo 00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff"

static inline int test_key_text(void *arg, char *text, size_t capacity, size_t *length) {
  (void)arg;
  *length = (size_t)snprintf(text, capacity, "%s", strchr(TEST_KEY_COMMAND, ' ') + 1);
  return 0;
}

/* Returns the same key for an engine or a key ring in this process. */
static inline const struct key_source *test_key_source(void) {
  static const struct key_source source = {.fn = test_key_text};
  return &source;
}

#endif
