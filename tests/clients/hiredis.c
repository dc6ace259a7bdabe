/* Tests Debian's build of hiredis. usage: hiredis PORT */
#include <hiredis/hiredis.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define KEYS 2000

static redisContext *client;

static void expect(int holds, const char *what) {
  if (holds) return;
  fprintf(stderr, "%s (%s)\n", what, client && client->err ? client->errstr : "connected");
  exit(1);
}

static redisReply *answer(const redisReply *r, int type, const char *text) {
  expect(r && r->type == type, text);
  expect(!r->str || strcmp(r->str, text) == 0, text);
  return (redisReply *)r;
}

static void ask(const char *command, int type, const char *text) {
  freeReplyObject(answer(redisCommand(client, command), type, text));
}

static void transaction(void) {
  ask("MULTI", REDIS_REPLY_STATUS, "OK");
  ask("GET hi:a", REDIS_REPLY_STATUS, "QUEUED");
  ask("SET hi:a 4 FOO", REDIS_REPLY_STATUS, "QUEUED");
  ask("GET hi:nosuch", REDIS_REPLY_STATUS, "QUEUED");
  redisReply *all = answer(redisCommand(client, "EXEC"), REDIS_REPLY_ARRAY, "EXEC");
  expect(all->elements == 3, "EXEC has three answers");
  answer(all->element[0], REDIS_REPLY_STRING, "3");
  answer(all->element[1], REDIS_REPLY_ERROR, "ERR syntax error");
  answer(all->element[2], REDIS_REPLY_NIL, "");
  freeReplyObject(all);
}

static void pipeline(void) {
  void *r;
  char text[16];
  for (int i = 0; i < KEYS; i++) redisAppendCommand(client, "SET hi:k%d %d", i, i);
  for (int i = 0; i < KEYS; i++) redisAppendCommand(client, "GET hi:k%d", i);
  for (int i = 0; i < 2 * KEYS; i++) {
    snprintf(text, sizeof text, "%d", i - KEYS);
    expect(redisGetReply(client, &r) == REDIS_OK, "an answer in the pipeline");
    freeReplyObject(i < KEYS ? answer(r, REDIS_REPLY_STATUS, "OK") : answer(r, REDIS_REPLY_STRING, text));
  }
}

int main(int argc, char **argv) {
  char line[16];
  client = redisConnect("127.0.0.1", argc > 1 ? atoi(argv[1]) : 0);
  expect(client && !client->err, "connect");
  ask("SET hi:a 3", REDIS_REPLY_STATUS, "OK");
  ask("GET hi:a", REDIS_REPLY_STRING, "3");
  ask("GET hi:nosuch", REDIS_REPLY_NIL, "");
  transaction();
  pipeline();
  puts("restart");
  fflush(stdout);
  expect(fgets(line, sizeof line, stdin) != NULL, "a line when the server is back");
  expect(redisCommand(client, "PING") == NULL && client->err, "the connection is lost");
  expect(redisReconnect(client) == REDIS_OK, "reconnect");
  ask("GET hi:a", REDIS_REPLY_STRING, "3");
  redisFree(client);
  return 0;
}
