/* See export_libraries.h. */
#include "replication/cli/export/export_libraries.h"

#include "engine/core/engine.h"
#include "replication/cli/request.h"
#include "replication/server/rdb/encoding.h"
#include "replication/server/resp/functions/library_store.h"
#include "wal/base/status.h"

static int dump_at_point(struct engine_point *point, void *payload) {
  struct library_set *set = NULL;
  buf_free(payload);
  int rc = library_store_read(&(struct keyspace){.point = point}, NULL, &set);
  if (rc == DW_OK) rc = library_payload_write(set, payload);
  library_set_release(set);
  return rc;
}

static int dump_from_node(struct feed_client *client, bool strong, struct buf *payload) {
  dw_bytes text;
  int rc = strong ? feed_client_call(client, WORDS("DW.READ", "STRONG"), FEED_PATIENCE_MS, NULL) : DW_OK;
  if (rc == DW_OK) rc = feed_client_call(client, WORDS("FUNCTION", "DUMP"), FEED_PATIENCE_MS, &text);
  if (rc == DW_UNSUPPORTED) return DW_OK; /* the node runs a release without functions */
  return rc ? rc : buf_append(payload, text.data, text.size);
}

int export_libraries(struct feed_client *client, dw_engine *engine, bool strong, struct export_writer *w) {
  const bool wanted = w->format == &export_resp;
  const int rc = client ? dump_from_node(client, strong, &w->libraries)
                        : engine_at_point(engine, NULL, SIZE_MAX, dump_at_point, &w->libraries);
  /* The keys are worth having without the libraries, above all those of a damaged directory. */
  const bool is_refusal =
      client && feed_client_reply(client) && (!wanted || dw_error_reason() == REASON_PERMISSION_DENIED);
  if (rc && !is_refusal && (client || rc != DW_CORRUPT)) return rc;
  if (rc && wanted) cli_wrong("export", "warning: the export has no libraries of functions: %s", dw_last_error());
  if (rc || w->libraries.len <= RDB_FOOTER_BYTES) buf_free(&w->libraries);
  if (w->libraries.len && !wanted)
    cli_wrong("export", "warning: the export has no libraries of functions; only the format resp can hold them");
  return DW_OK;
}
