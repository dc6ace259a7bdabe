/* Turns the changes of a snapshot into records, and holds the JSON Lines format. See export_format.h. */
#include "replication/cli/export/export_format.h"

#include "replication/cli/export/change_json.h"
#include "replication/cli/export/record_text.h"
#include "wal/base/status.h"

/* The feed reports a stream's state first, but it can be restored only after the entries. */
static int write_state(struct export_writer *w) {
  const bool due = w->state_due;
  w->state_due = false;
  return due ? w->format->record(w, &w->collection) : DW_OK;
}

static int end_collection(struct export_writer *w) {
  if (!w->in_collection) return DW_OK;
  w->in_collection = false;
  const int rc = write_state(w);
  return rc || !w->format->end_collection ? rc : w->format->end_collection(w);
}

static int begin_key(struct export_writer *w, const dw_change *c) {
  int rc = end_collection(w);
  if (rc) return rc;
  w->keys++;
  if (c->kind == DW_CHANGE_STRING) return w->format->record(w, c);
  w->key.len = 0;
  rc = buf_append(&w->key, c->key.data, c->key.size);
  w->collection = *c;
  w->collection.key = (dw_bytes){w->key.data, w->key.len};
  w->in_collection = true;
  w->state_due = c->type == DW_TYPE_STREAM;
  return rc;
}

static int write_part(struct export_writer *w, const dw_change *c) {
  if (!w->in_collection) return dw_fail(DW_CORRUPT, "the snapshot has an element that belongs to no collection");
  dw_change record = *c;
  record.deadline_ms = w->collection.deadline_ms;
  const int rc = c->kind == DW_CHANGE_ELEMENT ? DW_OK : write_state(w);
  return rc ? rc : w->format->record(w, &record);
}

int export_write(struct export_writer *w, const dw_change *c) {
  if (c->kind == DW_CHANGE_PROGRESS) return DW_OK;
  if (w->begun == (c->kind == DW_CHANGE_SNAPSHOT_BEGIN))
    return dw_fail(DW_CORRUPT, "the snapshot has no beginning, or has begun again");
  switch (c->kind) {
  case DW_CHANGE_SNAPSHOT_BEGIN: w->begun = true; return w->format->begin(w, c);
  case DW_CHANGE_STRING:
  case DW_CHANGE_COLLECTION: return begin_key(w, c);
  case DW_CHANGE_ELEMENT:
  case DW_CHANGE_STREAM_GROUP:
  case DW_CHANGE_STREAM_CONSUMER:
  case DW_CHANGE_STREAM_PENDING: return write_part(w, c);
  case DW_CHANGE_SNAPSHOT_END: {
    const int rc = end_collection(w);
    w->ended = true;
    return rc ? rc : w->format->end(w, c);
  }
  default: return dw_fail(DW_UNSUPPORTED, "the snapshot has a kind of data that this release cannot export");
  }
}

void export_writer_free(struct export_writer *w) {
  buf_free(&w->out);
  buf_free(&w->libraries);
  buf_free(&w->key);
  buf_free(&w->scratch);
  buf_free(&w->command.bytes);
}

/* ---- JSON Lines ------------------------------------------------------------------------------------ */

static int begin_jsonl(struct export_writer *w, const dw_change *c) {
  struct line l = {&w->out, DW_OK};
  line_text(&l, "{\"dabbawal\":\"export\",\"version\":1,");
  line_text(&l, w->shards ? "\"shards\":" : "\"lsn\":");
  line_text(&l, record_unsigned(w->shards ? w->shards : c->lsn).text);
  line_text(&l, "}\n");
  return l.rc;
}

static int write_jsonl(struct export_writer *w, const dw_change *c) {
  w->records++;
  return record_json(&w->out, c);
}

static int end_jsonl(struct export_writer *w, const dw_change *c) {
  struct line l = {&w->out, DW_OK};
  char position[DW_POSITION_BYTES];
  line_text(&l, "{\"dabbawal\":\"end\",\"records\":");
  line_text(&l, record_unsigned(w->records).text);
  if (!w->shards) {
    line_text(&l, ",\"position\":\"");
    line_text(&l, dw_position_format(c->position, position));
    line_text(&l, "\"");
  }
  line_text(&l, "}\n");
  return l.rc;
}

const struct export_format export_jsonl = {"jsonl", begin_jsonl, write_jsonl, NULL, end_jsonl, ""};
