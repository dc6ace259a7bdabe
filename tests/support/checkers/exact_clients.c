/* See exact_clients.h. */
#include "tests/support/checkers/exact_clients.h"

#include <check.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "dabbawal.h"
#include "tests/support/await.h"
#include "tests/support/checkers/registers.h"

#define SHORT_MS 300
#define LONG_MS 600000
#define ENOUGH 20 /* operations, and also reads */

typedef unsigned long long ull;

enum { COUNTERS = 2, ACCOUNTS = 4, STOCKS = 2, NUMBERS = COUNTERS + ACCOUNTS + STOCKS };
static const char *const names[NUMBERS] = {"count0",   "count1",   "account0", "account1",
                                           "account2", "account3", "stock0",   "stock1"};

/* ---- answers --------------------------------------------------------------------------------------- */

enum said { DONE, REFUSED, AGAIN };

/* What says nothing about the write itself, which is asked again. */
static bool is_passing(const char *text) {
  static const char *const passing[] = {"READONLY", "FENCED",  "INDOUBT", "NOREPLICAS",
                                        "TIMEOUT",  "NOSPACE", "IOERR",   "OOM"};
  for (size_t i = 0; i < sizeof passing / sizeof *passing; i++)
    if (strncmp(text, passing[i], strlen(passing[i])) == 0) return true;
  /* The first reservation upgrades the data format, which has to wait until every node has reported its formats. */
  return strstr(text, "the upgrade cannot start while earlier writes are in doubt") ||
         strstr(text, "the cluster stays on data format 1 until all nodes support format 2") ||
         strstr(text, "the feature 'collections'");
}

static void wrong(struct exact_client *c, const char *what) {
  static const char *const doing[] = {"", "INCRBY", "EXEC", "DW.RESERVE", "DW.CONFIRM", "DW.CANCEL"};
  if (!c->wrong[0])
    snprintf(c->wrong, sizeof c->wrong, "%s %s with token %s, LSN %llu: %.200s", doing[c->doing],
             names[c->now.change[0].key], c->token, (ull)c->now.lsn, what);
}

static enum said hear(struct exact_client *c, char kind, struct wire_reply *r) {
  if (wire_read(&c->wire, r) != WIRE_OK) return AGAIN;
  if (r->kind == kind) return DONE;
  if (r->kind == '_' || (r->kind == '-' && strncmp(r->text, "CONFLICT", 8) == 0)) return REFUSED;
  if (r->kind != '-' || !is_passing(r->text)) wrong(c, r->text);
  return AGAIN;
}

/* The answer to one command, its number, and its LSN. */
static enum said hear_write(struct exact_client *c, char kind, int64_t *number, uint64_t *lsn) {
  struct wire_reply r;
  enum said said = hear(c, kind, &r);
  *number = said == DONE ? r.number : 0;
  if (said == AGAIN || wire_read(&c->wire, &r) != WIRE_OK) return AGAIN;
  *lsn = (uint64_t)r.number;
  return said;
}

/* ---- what it is about ------------------------------------------------------------------------------- */

static void begin(struct exact_client *c, enum exact_doing doing, int key, int64_t by) {
  dw_token t;
  const uint8_t *b = t.bytes;
  ck_assert_int_eq(dw_token_make(&t), DW_OK);
  snprintf(c->token, sizeof c->token, "%02x%02x%02x%02x-%02x%02x-%02x%02x-%02x%02x-%02x%02x%02x%02x%02x%02x", b[0],
           b[1], b[2], b[3], b[4], b[5], b[6], b[7], b[8], b[9], b[10], b[11], b[12], b[13], b[14], b[15]);
  c->doing = doing;
  c->noted = c->hopeless = c->doubt = false;
  c->now = (struct exact_event){.invoked = register_now_ns(), .changes = 1, .change = {{.key = key, .by = by}}};
}

static void note(struct exact_client *c, uint64_t lsn) {
  c->now.lsn = lsn;
  c->now.returned = register_now_ns();
  if (c->count == c->cap) {
    c->cap = c->cap ? 2 * c->cap : 1024;
    c->events = realloc(c->events, c->cap * sizeof *c->events);
    ck_assert_ptr_nonnull(c->events);
  }
  c->events[c->count++] = c->now;
}

/* Done, with this answer. True: it has heard that for the last time. */
static bool done(struct exact_client *c, int64_t number, uint64_t lsn) {
  struct logged_op *change = &c->now.change[0];
  if (c->hopeless) return wrong(c, "it was done after all"), true;
  if (c->noted) {
    if (lsn != c->now.lsn || number != change->now) wrong(c, "asked again it was answered something else");
    return true;
  }
  change->told = true;
  change->now = number;
  note(c, lsn);
  c->noted = register_draw(&c->rnd, 4) == 0;
  return !c->noted;
}

/* Nobody knows whether it was done: ask. What never was can't be any more. */
static enum said outcome(struct exact_client *c, uint64_t *lsn) {
  struct wire_reply r;
  wire_add(&c->wire, "DW.OUTCOME", c->token, (char *)NULL);
  enum said said = wire_flush(&c->wire) ? hear(c, ':', &r) : AGAIN;
  if (said == DONE) *lsn = (uint64_t)r.number;
  c->given_up += said == REFUSED;
  return said;
}

/* Before some of the retries it asks for the outcome. False: there was no answer. */
static bool settle_doubt(struct exact_client *c) {
  uint64_t lsn;
  if (c->asking || (c->doubt && register_draw(&c->rnd, 3) == 0)) {
    enum said was = outcome(c, &lsn);
    c->asking = was == AGAIN;
    if (was == AGAIN) return false;
    if (was == REFUSED && c->noted) wrong(c, "it was done, and its outcome is that it never was");
    c->hopeless |= was == REFUSED;
  }
  c->doubt = false;
  return true;
}

/* It reads the counter before its large commands and writes it after them, so any write in between would be lost. It
 * fails if it finds a part of an earlier run. */
static const char LONG_INCREMENT[] =
    "local old, runs = redis.call('GET', KEYS[1]) or 0, redis.call('INCR', 'runs') "
    "if runs == 1 then "
    "  for i = 1, 220 do redis.call('HSET', 'large', i, string.rep('x', 10000)) end "
    "  redis.call('SET', 'journal', string.rep('x', 100000)) "
    "elseif redis.call('HLEN', 'copy') ~= 221 or redis.call('HSTRLEN', 'copy', runs % 220 + 1) ~= 10000 or "
    "    redis.call('HGET', 'copy', 'runs') + 1 ~= runs or redis.call('STRLEN', 'journal') + 1 ~= 100000 + runs then "
    "  return redis.error_reply('an earlier script has taken effect in part') "
    "end "
    "redis.call('COPY', 'large', 'copy', 'REPLACE') redis.call('HSET', 'copy', 'runs', runs) "
    "redis.call('APPEND', 'journal', 'x') redis.call('SET', KEYS[1], old + ARGV[1]) "
    "return old + ARGV[1]";

static bool add(struct exact_client *c) {
  char by[24];
  int64_t number = 0;
  uint64_t lsn = 0;
  struct wire_reply r;
  if (!settle_doubt(c)) return false;
  snprintf(by, sizeof by, "%lld", (long long)c->now.change[0].by);
  const bool once = register_draw(&c->rnd, 2); /* each attempt chooses, since both forms share one record */
  /* All attempts must send the same command. A SET would end the reservations of a stock. */
  const bool is_long = c->long_writes && c->token[35] < '4' && c->now.change[0].key < COUNTERS;
  const char *const name = names[c->now.change[0].key];
  const char *const *words = is_long ? (const char *[]){"DW.ONCE", c->token, "EVAL", LONG_INCREMENT, "1", name, by}
                                     : (const char *[]){"DW.ONCE", c->token, "INCRBY", name, by};
  if (!once) wire_add(&c->wire, "DW.TOKEN", c->token, (char *)NULL);
  wire_add_words(&c->wire, once ? words : words + 2, (once ? 5u : 3u) + (is_long ? 2u : 0u));
  wire_add(&c->wire, "DW.LSN", (char *)NULL);
  enum said said = !wire_flush(&c->wire) ? AGAIN : once ? DONE : hear(c, '+', &r);
  if (said == DONE) said = hear_write(c, ':', &number, &lsn);
  if (said == AGAIN) return false;
  if (said == REFUSED && !c->hopeless) wrong(c, "refused, although nobody gave it up");
  if (said == REFUSED || done(c, number, lsn)) c->doing = EXACT_NOTHING;
  return true;
}

/* ---- transfers --------------------------------------------------------------------------------------- */

static bool read_numbers(struct exact_client *c, int n, int64_t *out) {
  struct wire_reply r;
  if (wire_read(&c->wire, &r) != WIRE_OK || r.kind != '*') return false;
  for (int i = 0; i < n; i++) {
    if (wire_read(&c->wire, &r) != WIRE_OK) return false;
    out[i] = r.kind == '$' ? strtoll(r.text, NULL, 10) : 0;
  }
  return true;
}

/* From what both accounts have to what they shall have. */
static bool look_at_both(struct exact_client *c) {
  struct logged_op *change = c->now.change;
  const char *from = names[change[0].key], *to = names[change[1].key];
  struct wire_reply r;
  int64_t has[2];
  wire_add(&c->wire, "WATCH", from, to, (char *)NULL);
  wire_add(&c->wire, "MGET", from, to, (char *)NULL);
  if (!wire_flush(&c->wire) || hear(c, '+', &r) != DONE || !read_numbers(c, 2, has)) return false;
  for (int i = 0; i < 2; i++) change[i].now = has[i] + change[i].by;
  return true;
}

static enum said send_both(struct exact_client *c, uint64_t *lsn) {
  const struct logged_op *change = c->now.change;
  struct wire_reply r;
  char value[24];
  wire_add(&c->wire, "DW.TOKEN", c->token, (char *)NULL);
  wire_add(&c->wire, "MULTI", (char *)NULL);
  for (int i = 0; i < 2; i++) {
    snprintf(value, sizeof value, "%lld", (long long)change[i].now);
    wire_add(&c->wire, "SET", names[change[i].key], value, (char *)NULL);
  }
  wire_add(&c->wire, "EXEC", (char *)NULL);
  wire_add(&c->wire, "DW.LSN", (char *)NULL);
  if (!wire_flush(&c->wire)) return AGAIN;
  for (int i = 0; i < 4; i++)
    if (hear(c, '+', &r) != DONE) return AGAIN;
  enum said said = hear(c, '*', &r);
  for (int i = 0; said == DONE && i < 2; i++) said = hear(c, '+', &r);
  if (said == AGAIN || wire_read(&c->wire, &r) != WIRE_OK) return AGAIN;
  *lsn = (uint64_t)r.number;
  return said;
}

static bool transfer(struct exact_client *c) {
  uint64_t lsn = 0;
  enum said said;
  if (c->noted) { /* it was sent, and perhaps done */
    said = outcome(c, &lsn);
  } else {
    if (!look_at_both(c)) return false;
    c->noted = true;
    said = send_both(c, &lsn);
    c->conflicts += said == REFUSED;
  }
  if (said == AGAIN) return false;
  if (said == DONE) note(c, lsn);
  c->doing = EXACT_NOTHING;
  return true;
}

/* ---- reservations ------------------------------------------------------------------------------------ */

static bool reserve(struct exact_client *c) {
  char amount[24], hold[24];
  int64_t left = 0;
  uint64_t lsn = 0;
  const int key = c->now.change[0].key;
  if (!settle_doubt(c)) return false;
  snprintf(amount, sizeof amount, "%lld", -(long long)c->now.change[0].by);
  snprintf(hold, sizeof hold, "%llu", (ull)c->hold_ms);
  wire_add(&c->wire, "DW.RESERVE", c->token, names[key], amount, hold, (char *)NULL);
  wire_add(&c->wire, "DW.LSN", (char *)NULL);
  enum said said = wire_flush(&c->wire) ? hear_write(c, ':', &left, &lsn) : AGAIN;
  if (said == AGAIN) return false;
  if (said == REFUSED) { /* sold out */
    if (c->noted) wrong(c, "refused, although it was done");
    begin(c, EXACT_ADD, key, 7);
  } else if (done(c, left, lsn)) {
    c->noted = false;
    c->doing = register_draw(&c->rnd, 2) ? EXACT_CONFIRM : EXACT_CANCEL;
    c->wait_ns = c->hold_ms == SHORT_MS && register_draw(&c->rnd, 2) ? c->now.returned + 2 * SHORT_MS * 1000000ull : 0;
  }
  return true;
}

/* Exactly one of the two is answered OK, however often and in which order they are asked. */
static bool end(struct exact_client *c) {
  const bool confirms = c->doing == EXACT_CONFIRM;
  int64_t none = 0;
  uint64_t lsn = 0;
  if (register_now_ns() < c->wait_ns) return true;
  wire_add(&c->wire, confirms ? "DW.CONFIRM" : "DW.CANCEL", c->token, (char *)NULL);
  wire_add(&c->wire, "DW.LSN", (char *)NULL);
  enum said said = wire_flush(&c->wire) ? hear_write(c, '+', &none, &lsn) : AGAIN;
  if (said == AGAIN) return false;
  if (c->hopeless) {
    if (said == DONE) wrong(c, "the reservation had ended otherwise");
    c->doing = EXACT_NOTHING;
  } else if (said == DONE) { /* one that had expired went back at any time since it was made */
    struct logged_op *change = &c->now.change[0];
    *change = (struct logged_op){.key = change->key, .by = confirms ? 0 : -change->by};
    c->now.expired = !confirms && c->hold_ms == SHORT_MS;
    note(c, lsn);
    c->hopeless = true;
    c->doing = confirms ? EXACT_CANCEL : EXACT_CONFIRM;
  } else if (!confirms || register_now_ns() - c->now.invoked < c->hold_ms * 500000u) {
    wrong(c, "refused, although the reservation was held");
    c->doing = EXACT_NOTHING;
  } else { /* its time is over: cancelled it tells when it went back */
    c->expired++;
    c->doing = EXACT_CANCEL;
  }
  return true;
}

/* ---- all together ------------------------------------------------------------------------------------ */

static void choose(struct exact_client *c) {
  const int stock = COUNTERS + ACCOUNTS + register_draw(&c->rnd, STOCKS);
  const int from = register_draw(&c->rnd, ACCOUNTS), to = (from + 1 + register_draw(&c->rnd, ACCOUNTS - 1)) % ACCOUNTS;
  const int amount = 1 + register_draw(&c->rnd, 5);
  switch (register_draw(&c->rnd, 3)) {
  case 0: begin(c, EXACT_ADD, register_draw(&c->rnd, COUNTERS), 1); break;
  case 1:
    begin(c, EXACT_TRANSFER, COUNTERS + from, -amount);
    c->now.changes = 2;
    c->now.change[0].told = true;
    c->now.change[1] = (struct logged_op){.key = COUNTERS + to, .by = amount, .told = true};
    break;
  default: begin(c, EXACT_RESERVE, stock, -amount); c->hold_ms = register_draw(&c->rnd, 4) ? LONG_MS : SHORT_MS;
  }
}

/* One attempt. False: the connection is of no use any more. */
static bool step(struct exact_client *c) {
  bool good = false;
  switch (c->doing) {
  case EXACT_NOTHING: choose(c); return true;
  case EXACT_ADD: good = add(c); break;
  case EXACT_TRANSFER: good = transfer(c); break;
  case EXACT_RESERVE: good = reserve(c); break;
  case EXACT_CONFIRM:
  case EXACT_CANCEL: good = end(c); break;
  }
  c->doubt |= !good;
  c->asked_again += !good;
  return good;
}

static void add_numbers(struct wire *w, int from, int n) {
  const char *words[1 + NUMBERS] = {"MGET"};
  for (int i = 0; i < n; i++) words[1 + i] = names[from + i];
  wire_add_words(w, words, 1 + (size_t)n);
}

static bool look_at_all(struct exact_client *c) {
  int64_t has[ACCOUNTS], sum = 0;
  add_numbers(&c->wire, COUNTERS, ACCOUNTS);
  if (!wire_flush(&c->wire) || !read_numbers(c, ACCOUNTS, has)) return false;
  for (int i = 0; i < ACCOUNTS; i++) sum += has[i];
  if (sum)
    snprintf(c->wrong, sizeof c->wrong, "all accounts together have %lld, which began with nothing", (long long)sum);
  return ++c->looks % 50 != 0; /* then elsewhere */
}

void exact_init(struct exact_client *c, uint64_t rnd, bool reads) {
  *c = (struct exact_client){.rnd = rnd, .wire = WIRE_INIT, .reads = reads};
}

void exact_run(struct exact_client *c, const atomic_bool *over, bool (*connect)(struct exact_client *), int pause_ms) {
  for (uint64_t until = 0; !c->wrong[0]; poll(NULL, 0, pause_ms)) {
    if (atomic_load(over)) {
      if (c->doing == EXACT_NOTHING) break;
      if (!until) until = register_now_ns() + 1000000000ull * WIRE_PATIENCE_S;
      if (register_now_ns() > until) wrong(c, "nobody says what came of it");
    }
    if ((c->wire.fd < 0 && !connect(c)) || !(c->reads ? look_at_all(c) : step(c))) wire_close(&c->wire);
  }
  wire_free(&c->wire);
  c->has_ended = true;
}

static bool has_done_enough(const struct exact_client *clients, int n) {
  size_t count = 0, looks = 0;
  for (int i = 0; i < n; i++) {
    if (clients[i].has_ended) return true; /* exact_judge reports why */
    count += clients[i].count;
    looks += clients[i].looks;
  }
  return count >= ENOUGH && looks >= ENOUGH;
}

void exact_await_enough(const struct exact_client *clients, int n) {
  AWAIT("enough counts, transfers, reservations and reads", has_done_enough(clients, n));
}

static bool read_ends(struct wire *w, struct exact_number *numbers) {
  struct exact_client c = {.wire = *w};
  struct wire_reply r;
  int64_t has[NUMBERS];
  wire_add(&c.wire, "DW.READ", "STRONG", "WAIT", "60000", (char *)NULL);
  add_numbers(&c.wire, 0, NUMBERS);
  const bool good = wire_flush(&c.wire) && wire_read(&c.wire, &r) == WIRE_OK && read_numbers(&c, NUMBERS, has);
  *w = c.wire;
  for (int i = 0; good && i < NUMBERS; i++)
    numbers[i] = (struct exact_number){.stock = i >= COUNTERS + ACCOUNTS, .end = has[i]};
  return good;
}

bool exact_judge(struct exact_client *clients, int n, struct wire *primary, char *why, size_t cap) {
  struct exact_number numbers[NUMBERS];
  struct exact_client sum = {.count = 0};
  for (int i = 0; i < n; i++) {
    const struct exact_client *c = &clients[i];
    if (c->wrong[0]) return snprintf(why, cap, "%s", c->wrong), false;
    sum.count += c->count;
    sum.looks += c->looks;
    sum.asked_again += c->asked_again;
    sum.given_up += c->given_up;
    sum.conflicts += c->conflicts;
    sum.expired += c->expired;
  }
  struct exact_event *all = malloc((sum.count + 1) * sizeof *all);
  ck_assert_ptr_nonnull(all);
  for (int i = 0, at = 0; i < n; at += (int)clients[i++].count) {
    if (clients[i].count) memcpy(all + at, clients[i].events, clients[i].count * sizeof *all);
    free(clients[i].events);
  }
  bool good = read_ends(primary, numbers);
  if (!good)
    snprintf(why, cap, "the numbers can't be read");
  else
    good = judge_exact(all, sum.count, numbers, NUMBERS, why, cap);
  free(all);
  printf("%zu counts, transfers and reservations, %lu attempts without an answer of use, %lu given up, %lu transfers "
         "met others, %lu "
         "reservations expired; accounts were read %zu times\n",
         sum.count, sum.asked_again, sum.given_up, sum.conflicts, sum.expired, sum.looks);
  return good;
}
