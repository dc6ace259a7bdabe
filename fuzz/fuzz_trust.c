/* Fuzzes the data that decides which TLS peers a node trusts: the identity URIs in certificates, DIR/BOUND, and the
 * node ids that frames claim. The first byte selects one of them, and the rest is its input. */
#include "fuzz/support/fuzz.h"
#include "replication/tls/cert_binding.h"
#include "replication/protocol/claimed_id.h"
#include "wal/base/status.h"

static void mark(uint8_t *p, size_t n) {
  struct cert_name who, again;
  char text[CERT_URI_BYTES];
  if (!cert_uri_parse((char *)p, n, &who)) return;
  CHECK(cert_uri_format(who.cluster, who.kind, who.name, text) == DW_OK && strlen(text) <= n);
  CHECK(cert_uri_parse(text, strlen(text), &again));
  CHECK(who.kind == again.kind && strcmp(who.name, again.name) == 0 && strcmp(who.cluster, again.cluster) == 0);
}

static void bound(uint8_t *p, size_t n) {
  struct cert_bindings ids;
  struct buf again = {0};
  if (n >= 8) put_u64(p + n - 8, hash64(p, n - 8));
  if (cert_bindings_decode(p, n, &ids)) return;
  CHECK(cert_bindings_encode(&ids, &again) == DW_OK && again.len == n && memcmp(again.data, p, n) == 0);
  buf_free(&again), cert_bindings_free(&ids);
}

static int note(void *list, enum msg_type type, uint64_t node_id) {
  (void)type;
  return buf_append(list, &node_id, sizeof node_id);
}

/* The id that a state machine would go by; 0: none. */
static uint64_t id_in(const struct frame *f) {
  struct msg_hello hello;
  struct msg_welcome welcome;
  struct msg_fence fence;
  struct msg_fenced fenced;
  switch (f->h.type) {
  case MSG_HELLO: return msg_get_hello(f, &hello) ? 0 : hello.node_id;
  case MSG_WELCOME: return msg_get_welcome(f, &welcome) ? 0 : welcome.node_id;
  case MSG_FENCE: return msg_get_fence(f, &fence) ? 0 : fence.node_id;
  case MSG_FENCED: return msg_get_fenced(f, &fenced) ? 0 : fenced.node_id;
  default: return f->h.type == MSG_REFUSE ? f->h.sender : 0;
  }
}

static void frames(uint8_t *p, size_t n) {
  struct claims whole = {0}, cut = {0};
  struct buf claimed = {0}, again = {0};
  struct frame_reader reader;
  struct frame f;
  repair_frames(p, n);
  const int rc = claims_scan(&whole, p, n, note, &claimed);
  int rc_cut = DW_OK;
  for (size_t at = 0; !rc_cut && at < n; at += 7)
    rc_cut = claims_scan(&cut, p + at, n - at < 7 ? n - at : 7, note, &again);
  CHECK(rc == rc_cut && claimed.len == again.len &&
        (!claimed.len || memcmp(claimed.data, again.data, claimed.len) == 0));
  frame_reader_init(&reader, UINT32_MAX);
  CHECK(frame_reader_feed(&reader, p, n) == DW_OK);
  while (frame_reader_next(&reader, &f) == DW_OK) {
    const uint64_t id = id_in(&f);
    CHECK(!id || (claimed.data && memmem(claimed.data, claimed.len, &id, sizeof id)));
  }
  frame_reader_free(&reader), buf_free(&claimed), buf_free(&again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  static void (*const kinds[])(uint8_t *, size_t) = {mark, bound, frames};
  if (size < 2) return 0;
  uint8_t *copy = exact_copy(data + 1, size - 1);
  kinds[data[0] % 3](copy, size - 1);
  free(copy);
  return 0;
}
