/* See settings_mismatch.h. */
#include "replication/membership/settings_mismatch.h"

#include <stdio.h>

#include "replication/membership/members.h"

enum flag { FLAG_MODE, FLAG_ACKS, FLAG_PEERS, FLAGS };

static bool counts(const struct msg_member *m, const struct member_record *record) {
  const struct member_entry *entry = member_record_by_id(record, m->node_id);
  if (record) return entry && entry->state == DW_MEMBER_VOTER;
  return m->settings.mode && (m->settings.peers || m->role == DW_PRIMARY);
}

/* Async mode waits for no acknowledgements, so its `acks` setting is ignored. */
static int value(const struct msg_member *m, enum flag flag) {
  const struct node_settings *s = &m->settings;
  return flag == FLAG_MODE ? s->mode : flag == FLAG_PEERS ? s->peers : s->mode == DW_ASYNC ? 0 : s->acks;
}

static bool differs(const struct msg_members *m, const struct member_record *record, enum flag flag) {
  int first = 0;
  for (uint32_t i = 0; i < m->count; i++) {
    int v = counts(&m->member[i], record) ? value(&m->member[i], flag) : 0;
    if (v && first && v != first) return true;
    if (v) first = v;
  }
  return false;
}

static size_t add(char *out, size_t at, const char *text) {
  int n = at < SETTINGS_TEXT_BYTES ? snprintf(out + at, SETTINGS_TEXT_BYTES - at, "%s", text) : 0;
  return at + (n > 0 ? (size_t)n : 0);
}

void settings_differ(const struct msg_members *m, const struct member_record *record, char out[SETTINGS_TEXT_BYTES]) {
  static const char *const names[] = {"--mode", "--acks", "--peers"};
  static const char *const modes[] = {[DW_ASYNC] = "async", [DW_SEMI_SYNC] = "semi-sync", [DW_SYNC] = "sync"};
  size_t at = 0;
  out[0] = '\0';
  for (enum flag flag = FLAG_MODE; flag < FLAGS; flag++) {
    if ((record && flag != FLAG_MODE) || !differs(m, record, flag)) continue;
    const char *before = flag == FLAG_PEERS ? ": the number of other nodes is " : " is ";
    if (at) at = add(out, at, "; ");
    at = add(out, at, names[flag]);
    for (uint32_t i = 0; i < m->count; i++) {
      const struct msg_member *one = &m->member[i];
      char text[64 + MSG_ADDRESS_BYTES], number[12];
      int v = counts(one, record) ? value(one, flag) : 0;
      if (!v) continue;
      snprintf(number, sizeof number, "%d", v);
      snprintf(text, sizeof text, "%s%s on node %s", before, flag == FLAG_MODE ? modes[v] : number,
               members_label(m, one->node_id).text);
      at = add(out, at, text);
      before = ", ";
    }
  }
}
