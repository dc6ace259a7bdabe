/* Fuzzes the TLS handshake, which is read before the peer is trusted, in each role. The input is one byte for the role
 * and the kind of run, and one for the piece size. The rest is either raw bytes from the peer, or changes to a real
 * handshake between two nodes, three bytes each: an offset in the traffic and a value to add. */
#include <unistd.h>

#include "fuzz/support/fuzz.h"
#include "replication/tls/tls.h"
#include "tests/support/certs.h"
#include "wal/base/env.h"
#include "wal/base/status.h"

struct end {
  struct tls *tls;
  struct buf plain, wire;
  int rc;
};

static struct tls_context *context(void) {
  static struct tls_context *c;
  char dir[] = "/tmp/dw-fuzz-tls-XXXXXX";
  if (c) return c;
  struct test_authority *a = certs_authority("A", NULL);
  CHECK(mkdtemp(dir));
  certs_issue(a, &(struct test_cert){.name = "a", .kind = CERT_NODE}, dir);
  certs_revoke(a, 1000, 1, dir);
  certs_free(a);
  CHECK(tls_context_open(&(struct tls_settings){.dir = dir}, &c) == DW_OK);
  CHECK(env_remove_tree(env_posix(), dir) == DW_OK);
  return c;
}

static void hear(struct end *e, const uint8_t *p, size_t n, size_t piece) {
  do {
    const size_t step = n < piece ? n : piece;
    uint8_t *copy = exact_copy(p, step);
    if (!e->rc && (e->rc = tls_input(e->tls, copy, step, &e->plain, &e->wire)))
      CHECK(strstr(dw_last_error(), "the peer"));
    CHECK((e->rc != DW_OK) == (tls_failure(e->tls) != TLS_NO_FAILURE));
    free(copy);
    p += step, n -= step;
  } while (n);
  CHECK(e->plain.len == 0 && e->wire.len < 4096);
}

static struct end begin(enum tls_role role) {
  const bool dials = role == TLS_TO_NODE || role == TLS_TO_SERVER;
  struct end e = {0};
  CHECK(tls_new(context(), role, "the peer", dials ? "localhost" : NULL, &e.tls) == DW_OK);
  if (dials) hear(&e, (const uint8_t *)"", 0, 1);
  return e;
}

static void finish(struct end *e) {
  tls_free(e->tls);
  buf_free(&e->plain), buf_free(&e->wire);
}

static void stranger(enum tls_role role, struct feed in, size_t piece) {
  struct end e = begin(role);
  hear(&e, in.p, in.n, piece);
  CHECK(!tls_ready(e.tls));
  CHECK(e.rc || in.n <= TLS_HANDSHAKE_BYTES);
  finish(&e);
}

/* True: what a record holds was changed. Of its head TLS does not protect all. */
static bool change(struct buf *wire, size_t sent_before, struct feed changes) {
  uint8_t *was = exact_copy(wire->data, wire->len);
  bool changed = false;
  while (feed_left(&changes)) {
    const size_t at = feed_u16(&changes) % 2048u;
    const uint8_t by = feed_u8(&changes);
    if (at >= sent_before && at - sent_before < wire->len) wire->data[at - sent_before] += by;
  }
  for (size_t at = 0, n; at < wire->len; at += 5 + n) {
    n = (size_t)was[at + 3] << 8 | was[at + 4];
    changed |= memcmp(was + at + 5, wire->data + at + 5, n) != 0;
  }
  free(was);
  return changed;
}

static void meddler(struct feed changes, size_t piece) {
  struct end ends[2] = {begin(TLS_TO_NODE), begin(TLS_FROM_NODE)};
  size_t sent = 0;
  bool changed = false;
  for (int turn = 0; ends[turn].wire.len; turn = !turn) {
    struct buf *wire = &ends[turn].wire;
    changed |= change(wire, sent, changes);
    hear(&ends[!turn], wire->data, wire->len, piece);
    sent += wire->len;
    wire->len = 0;
  }
  CHECK(!changed || !tls_ready(ends[1].tls));
  CHECK(changes.n || (tls_ready(ends[1].tls) && tls_peer(ends[1].tls)->who.kind == CERT_NODE));
  finish(&ends[0]), finish(&ends[1]);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  static const enum tls_role roles[] = {TLS_FROM_NODE, TLS_FROM_FOLLOWER, TLS_FROM_CLIENT, TLS_TO_NODE, TLS_TO_SERVER};
  struct feed in = {data, size};
  const unsigned kind = feed_u8(&in) % 6u, cut = feed_u8(&in);
  const size_t piece = cut ? cut : SIZE_MAX;
  if (kind < 5)
    stranger(roles[kind], in, piece);
  else
    meddler(in, piece);
  return 0;
}
