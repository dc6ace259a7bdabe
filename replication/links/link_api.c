/* The public functions of dabbawal_links.h, and dw_merge_unlink. */
#include <stdlib.h>

#include "replication/links/link_records.h"
#include "replication/links/link_service.h"
#include "replication/links/link_settings.h"
#include "wal/base/status.h"

static int prepare_add(dw_engine *e, const dw_link *l) {
  uint8_t room[LINK_PREFIXES_BYTES];
  struct link_prefixes prefixes;
  (void)link_prefixes_decode(link_settings_prefixes(l, room), &prefixes);
  const int rc = engine_role(e) == DW_PRIMARY ? merge_check_existing_keys(e, link_merge_prefixes(&prefixes)) : DW_OK;
  return rc ? rc : engine_format_ahead(e, true);
}

static int change(const char *function, dw_engine *e, const dw_write_options *wo, enum link_action action,
                  const char *name, const dw_link_options *options) {
  CANCEL_GUARD;
  struct link_change c;
  dw_lsn lsn;
  if (!e || !name) return dw_fail_null(function, e ? "the name" : "the engine");
  int rc = engine_ours(e);
  if (rc || (rc = link_change_init(&c, action, name, options))) return rc;
  const unsigned call = engine_call_begin(e);
  if (action == LINK_ADD) rc = prepare_add(e, &c.link);
  if (rc == DW_OK) rc = conditional_write(e, wo, NULL, &(struct conditional_write){link_change_decide, &c}, &lsn);
  if (rc == DW_OK) link_service_refresh(e);
  engine_call_end(e, call);
  return rc;
}

int dw_link_add(dw_engine *e, const dw_write_options *wo, const char *name, const dw_link_options *options) {
  return options ? change("dw_link_add", e, wo, LINK_ADD, name, options) : dw_fail_null("dw_link_add", "the options");
}

int dw_link_pause(dw_engine *e, const dw_write_options *wo, const char *name) {
  return change("dw_link_pause", e, wo, LINK_PAUSE, name, NULL);
}

int dw_link_resume(dw_engine *e, const dw_write_options *wo, const char *name) {
  return change("dw_link_resume", e, wo, LINK_RESUME, name, NULL);
}

int dw_link_remove(dw_engine *e, const dw_write_options *wo, const char *name) {
  return change("dw_link_remove", e, wo, LINK_REMOVE, name, NULL);
}

int dw_merge_unlink(dw_engine *e, const void *prefix, size_t prefix_len, unsigned flags) {
  CANCEL_GUARD;
  struct link_unlinking x = {.unlinking = {{prefix, prefix_len}, flags}};
  int rc = merge_check_unlinking("dw_merge_unlink", e, &x.unlinking);
  if (rc || (rc = engine_ours(e))) return rc;
  dw_link *links = malloc(DW_MAX_LINKS * sizeof *links);
  if (!links) return dw_fail_nomem(DW_MAX_LINKS * sizeof *links);
  const unsigned call = engine_call_begin(e);
  x.links = links;
  rc = link_settings_changed_at(e, &x.changed_at);
  if (rc == DW_OK) rc = link_settings_list(e, NULL, links, DW_MAX_LINKS, &x.count);
  if (x.count > DW_MAX_LINKS) x.count = DW_MAX_LINKS;
  if (rc == DW_OK) rc = conditional_write(e, NULL, NULL, &(struct conditional_write){link_decide_unlink, &x}, NULL);
  engine_call_end(e, call);
  free(links);
  return rc;
}

int dw_link_list(dw_engine *e, const dw_read_options *ro, dw_link *out, size_t cap, size_t *count) {
  CANCEL_GUARD;
  if (!e || !count || (cap && !out)) return dw_fail_null("dw_link_list", e ? "an output pointer" : "the engine");
  if (engine_ours(e)) return DW_INVALID;
  const unsigned call = engine_call_begin(e);
  const int rc = link_settings_list(e, ro, out, cap, count);
  if (rc == DW_OK) link_service_check(e);
  for (size_t i = 0; rc == DW_OK && i < cap && i < *count; i++) link_service_describe(e, &out[i]);
  engine_call_end(e, call);
  return rc;
}

const char *dw_link_state_name(dw_link_state state) {
  static const char *const names[] = {"standby",     "paused",    "connecting", "snapshot",
                                      "catching-up", "streaming", "stopped"};
  return (size_t)state < sizeof names / sizeof *names ? names[state] : "unknown";
}

const char *dw_link_priority_name(dw_link_priority priority) {
  static const char *const names[] = {"normal", "high", "low"};
  return (size_t)priority < sizeof names / sizeof *names ? names[priority] : "unknown";
}
