/* Sends commands over the connection of resp_fixture.h and checks how the replies begin. */
#ifndef DW_TESTS_RESP_ASK_H
#define DW_TESTS_RESP_ASK_H

#include <check.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/txn/token_internal.h"
#include "replication/server/resp/exec/token.h"
#include "tests/support/fixtures/resp_fixture.h"
#include "tests/support/resp_talk.h"

#define OK "+OK\r\n"

struct token {
  char text[37];
};

static char reply[2 * TOKEN_REPLY_BYTES];

static inline const char *next_reply(void) {
  reply[talk_reply(fd, reply, sizeof reply - 1)] = 0;
  return reply;
}

/* Sends the lines in one piece and returns the reply to the last of them. */
__attribute__((format(printf, 1, 2))) static inline const char *ask(const char *format, ...) {
  char *text;
  va_list ap;
  va_start(ap, format);
  ck_assert_int_gt(vasprintf(&text, format, ap), 0);
  va_end(ap);
  talk_send(fd, text);
  talk_send(fd, "\r\n");
  for (const char *line = text; (line = strchr(line, '\n')); line++) next_reply();
  free(text);
  return next_reply();
}

#define EXPECT(start, ...)                                                                                             \
  ck_assert_msg(strncmp(ask(__VA_ARGS__), start, strlen(start)) == 0, "expected %s, got %.200s", start, reply)

static inline struct token new_token(void) {
  struct token t = {{0}};
  EXPECT("$36\r\n", "DW.TOKEN");
  memcpy(t.text, reply + 5, 36);
  return t;
}

#endif
