/* See contacts.h. */
#include "engine/merge/rules/contacts.h"

struct contact *contact_of(struct contacts *all, uint64_t cluster) {
  struct contact *oldest = all->at;
  for (struct contact *c = all->at; c < all->at + DW_MAX_SHARES && oldest->cluster; c++) {
    if (c->cluster == cluster) return c;
    if (!c->cluster || c->active_ns < oldest->active_ns) oldest = c;
  }
  *oldest = (struct contact){.cluster = cluster};
  return oldest;
}

static bool is_recent(uint64_t then_ns, uint64_t now_ns) {
  return then_ns && now_ns - then_ns < CONTACT_NS;
}

bool contact_note_progress(struct contact *c, bool confirms, uint64_t now_ns) {
  c->active_ns = now_ns;
  if (!confirms) return false;
  const bool was_given_up = c->awaited_ns && !is_recent(c->awaited_ns, now_ns);
  c->confirmed_ns = now_ns;
  c->awaited_ns = 0;
  return was_given_up;
}

bool contact_has_just_asked(const struct contact *c, uint64_t now_ns) {
  return is_recent(c->asked_ns, now_ns);
}

bool contact_has_answered(const struct contact *c, bool lags, uint64_t since_ns) {
  return (lags ? c->confirmed_ns : c->active_ns) > since_ns;
}

bool contact_await(struct contact *c, bool lags, uint64_t now_ns) {
  if (lags && !c->awaited_ns) c->awaited_ns = now_ns;
  return !lags || is_recent(c->awaited_ns, now_ns);
}
