/* Checks passwords on two worker threads, which start with the first check. login_throttle.h decides the order.
 *
 *   users_check_password -> a turn, own or shared -> a worker runs scrypt, unless the password is cached
 *                        -> `ready` of every waiter -> users_check_password_end
 *
 * A verified password is cached as its HMAC under a random per-process key, next to the hash that it matched. The
 * entry is valid only while the user has that hash. An unknown or disabled name is checked against a dummy user
 * without a password, which takes the same time.
 */
#include <arpa/inet.h>
#include <stdlib.h>
#include <time.h>

#include "replication/server/users/internal.h"
#include "wal/base/env.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

#define PASSWORD_WORKERS 2u /* each uses 16 MiB while it runs scrypt */

struct proof {
  struct proof *next, **from; /* in its turn's list, while it is pending */
  void (*ready)(void *);
  void *arg;
  enum auth_result verdict;
  struct user *user; /* a reference, if the password is correct */
  uint8_t hash[PASSWORD_HASH_BYTES];
};

/* The data of one turn. */
struct trial {
  struct proof *waiting;
  struct user *user; /* a reference; NULL for an unknown or disabled name */
  size_t n;
  uint8_t password[];
};

/* users.mu protects all fields. */
struct password_workers {
  uint8_t key[DIGEST_KEY_BYTES];
  struct login_throttle login_throttle;
  struct trial *trials[TURNS_MAX];
  pthread_cond_t moved;
  pthread_t threads[PASSWORD_WORKERS];
  unsigned count;
  bool stop;
};

/* Returns the index of the user's password that is cached with this digest, or -1. */
static int proven_place(const struct user *one, const uint8_t secret[SECRET_DIGEST_BYTES]) {
  for (int i = 0; one && i < one->is.passwords; i++)
    if (secrets_equal(one->proven[i], secret, SECRET_DIGEST_BYTES)) return i;
  return -1;
}

/* ---- worker threads ---------------------------------------------------------------------------------- */

/* `hash` is used only with AUTH_OK. */
static void trial_end(struct trial *k, enum auth_result verdict, const uint8_t *hash) {
  for (struct proof *p = k->waiting, *next; p; p = next) {
    next = p->next;
    p->verdict = verdict;
    if (verdict == AUTH_OK) {
      p->user = user_hold(k->user);
      memcpy(p->hash, hash, sizeof p->hash);
    }
    p->ready(p->arg);
  }
  user_release(k->user);
  explicit_bzero(k->password, k->n);
  free(k);
}

/* Releases mu while scrypt runs. Sets *at to the index of the user's password that matches, or to -1. */
static int check_password(struct users *u, const struct user *one, const struct trial *k, int *at) {
  static const struct user_record nobody = {.cost = SCRYPT_COST};
  const struct user_record *is = one ? &one->is : &nobody;
  uint8_t hash[PASSWORD_HASH_BYTES];
  pthread_mutex_unlock(&u->mu);
  const int rc = scrypt_tools.hash(is, k->password, k->n, hash);
  pthread_mutex_lock(&u->mu);
  *at = rc ? -1 : user_password_index(is, hash);
  return rc;
}

/* A login that joins the turn may bring a newer version of the user. The check is then repeated. */
static void take_turn(struct users *u, unsigned place) {
  struct password_workers *all = u->password_workers;
  struct trial *k = all->trials[place];
  const uint8_t *secret = all->login_throttle.at[place].of.secret;
  int rc = DW_OK, at = -1;
  for (bool is_current = false; !is_current;) {
    struct user *one = user_hold(k->user);
    rc = (at = proven_place(one, secret)) < 0 ? check_password(u, one, k, &at) : DW_OK;
    is_current = one == k->user;
    user_release(one);
  }
  if (at >= 0 && k->user) memcpy(k->user->proven[at], secret, SECRET_DIGEST_BYTES);
  login_throttle_end(&all->login_throttle, place, at < 0, monotonic_ns());
  all->trials[place] = NULL;
  trial_end(k, rc ? AUTH_BUSY : at < 0 ? AUTH_WRONG : AUTH_OK, at < 0 ? NULL : user_is(k->user)->hash[at]);
  pthread_cond_broadcast(&all->moved);
}

static void *password_worker(void *arg) {
  struct users *u = arg;
  pthread_mutex_lock(&u->mu);
  for (struct password_workers *all = u->password_workers; !all->stop;) {
    unsigned place;
    uint64_t wake_ns;
    if (login_throttle_begin(&all->login_throttle, monotonic_ns(), &place, &wake_ns))
      take_turn(u, place);
    else
      env_cond_wait(env_posix(), &all->moved, &u->mu, wake_ns);
  }
  pthread_mutex_unlock(&u->mu);
  return NULL;
}

/* Returns false if no worker thread could be started. */
static bool password_workers_start(struct users *u) {
  if (!u->password_workers) {
    struct password_workers *made = calloc(1, sizeof *made);
    if (!made || secret_random(made->key, sizeof made->key) != DW_OK) {
      free(made);
      return false;
    }
    pthread_cond_init(&made->moved, NULL);
    u->password_workers = made;
  }
  struct password_workers *all = u->password_workers;
  while (all->count < PASSWORD_WORKERS &&
         thread_start(&all->threads[all->count], password_worker, u, "dw-passwords") == DW_OK)
    all->count++;
  return all->count > 0;
}

void password_workers_free(struct users *u) {
  struct password_workers *all = u->password_workers;
  if (!all) return;
  pthread_mutex_lock(&u->mu);
  all->stop = true;
  pthread_cond_broadcast(&all->moved);
  pthread_mutex_unlock(&u->mu);
  for (unsigned i = 0; i < all->count; i++) pthread_join(all->threads[i], NULL);
  for (unsigned i = 0; i < TURNS_MAX; i++)
    if (all->trials[i]) trial_end(all->trials[i], AUTH_BUSY, NULL);
  pthread_cond_destroy(&all->moved);
  explicit_bzero(all->key, sizeof all->key);
  free(all);
}

/* ---- asking ------------------------------------------------------------------------------------------ */

#define HOST_BYTES 64u

/* Strips the port. An IPv6 address is reduced to its /64 network, because one client controls all of its addresses. */
static void host_of(const char *peer, uint8_t out[HOST_BYTES]) {
  char text[HOST_BYTES] = "";
  struct in6_addr six;
  const char *colon = strrchr(peer, ':');
  const size_t n = colon ? (size_t)(colon - peer) : strlen(peer), bracket = n > 2 && peer[0] == '[';
  memcpy(text, peer + bracket, n < sizeof text ? n - 2 * bracket : sizeof text - 1);
  memset(out, 0, HOST_BYTES);
  if (inet_pton(AF_INET6, text, &six) == 1 && !IN6_IS_ADDR_V4MAPPED(&six))
    memcpy(out, &six, 8);
  else
    memcpy(out, text, sizeof text);
}

static int attempt_of(const struct password_workers *all, const struct credentials *c, struct attempt *a) {
  struct {
    uint8_t host[HOST_BYTES], name_n, name[USER_NAME_BYTES], password[USER_PASSWORD_MAX];
  } in = {.name_n = (uint8_t)c->name_n};
  const size_t name_bytes = sizeof in.name_n + sizeof in.name;
  uint8_t host[SECRET_DIGEST_BYTES] = {0}, lane[SECRET_DIGEST_BYTES] = {0};
  host_of(c->peer ? c->peer : "", in.host);
  memcpy(in.name, c->name, c->name_n);
  if (c->password_n) memcpy(in.password, c->password, c->password_n);
  int rc = keyed_digest(all->key, &in, HOST_BYTES, host);
  if (rc == DW_OK) rc = keyed_digest(all->key, &in, HOST_BYTES + name_bytes, lane);
  if (rc == DW_OK) rc = keyed_digest(all->key, (uint8_t *)&in + HOST_BYTES, name_bytes + c->password_n, a->secret);
  explicit_bzero(in.password, c->password_n);
  a->host = get_u64(host);
  a->lane = get_u64(lane);
  return rc;
}

/* Needs mu. `one` is NULL if the name is unknown or disabled. */
static enum auth_result ask(struct users *u, struct user *one, const struct credentials *c, struct login *l,
                            struct proof *p) {
  struct attempt a;
  unsigned place;
  if (!password_workers_start(u) || attempt_of(u->password_workers, c, &a) != DW_OK) return AUTH_BUSY;
  struct password_workers *all = u->password_workers;
  struct trial *k = malloc(sizeof *k + c->password_n);
  if (!k) return AUTH_BUSY;
  const int proven = proven_place(one, a.secret);
  const enum turn_answer answer = login_throttle_submit(&all->login_throttle, &a, proven >= 0, monotonic_ns(), &place);
  if (answer == TURN_NEW || answer == TURN_DISPLACES) {
    if (answer == TURN_DISPLACES) trial_end(all->trials[place], AUTH_BUSY, NULL);
    *k = (struct trial){.user = user_hold(one), .n = c->password_n};
    if (k->n) memcpy(k->password, c->password, k->n);
    all->trials[place] = k;
    pthread_cond_signal(&all->moved);
  } else {
    free(k);
  }
  if (answer == TURN_NONE) return AUTH_BUSY;
  if (answer == TURN_PASSES) {
    login_set(l, LOGIN_PASSWORD, one, user_is(one)->hash[proven]);
    return AUTH_OK;
  }
  k = all->trials[place];
  if (k->user != one) { /* the user has changed since the turn was queued */
    user_release(k->user);
    k->user = user_hold(one);
  }
  p->from = &k->waiting;
  if ((p->next = k->waiting)) p->next->from = &p->next;
  k->waiting = p;
  return AUTH_PENDING;
}

static enum auth_result prove(struct users *u, const struct credentials *c, struct login *l, struct proof *p) {
  const struct user_table *t = table_now(u);
  if (!t) return AUTH_UNKNOWN;
  if (!user_name_valid(c->name, c->name_n) || c->password_n > USER_PASSWORD_MAX) return AUTH_WRONG;
  struct user *one = table_find(t, c->name, c->name_n);
  if (one && !(one->is.flags & USER_ON)) one = NULL;
  if (!one || !(one->is.flags & USER_NOPASS)) return ask(u, one, c, l, p);
  login_set(l, LOGIN_PASSWORD, one, NULL);
  return AUTH_OK;
}

enum auth_result users_check_password(struct users *u, const struct credentials *c, struct login *l,
                                      void (*ready)(void *), void *arg, struct proof **out) {
  if (!u) return AUTH_WRONG;
  struct proof *p = malloc(sizeof *p);
  if (!p) return AUTH_BUSY;
  *p = (struct proof){.ready = ready, .arg = arg, .verdict = AUTH_PENDING};
  pthread_mutex_lock(&u->mu);
  const enum auth_result verdict = prove(u, c, l, p);
  if (verdict == AUTH_PENDING) *out = p;
  pthread_mutex_unlock(&u->mu);
  if (verdict != AUTH_PENDING) free(p);
  return verdict;
}

enum auth_result users_check_password_end(struct users *u, struct proof *p, struct login *l) {
  struct login made = {0};
  pthread_mutex_lock(&u->mu);
  enum auth_result verdict = p->verdict;
  if (verdict == AUTH_PENDING && (*p->from = p->next)) p->next->from = p->from;
  pthread_mutex_unlock(&u->mu);
  if (verdict == AUTH_OK && l) { /* the user may have changed during the check */
    login_set(&made, LOGIN_PASSWORD, p->user, p->hash);
    const enum access_state s = users_refresh_login(u, &made);
    if (s != ACCESS_GRANTED || !made.user) verdict = s == ACCESS_UNKNOWN ? AUTH_UNKNOWN : AUTH_WRONG;
    if (verdict == AUTH_OK) login_set(l, LOGIN_PASSWORD, made.user, made.hash);
  }
  login_end(&made);
  user_release(p->user);
  free(p);
  return verdict;
}
