/* Divides a command whose keys are in several slots. Each part is a command of its own, with its own token. */
#include "replication/router/shards/parts.h"

/* The parts of one request. It is all NULL between calls, and only the loop thread uses it. */
static struct part *part_of_slot[SLOT_COUNT];

static struct part **part_of_key(const struct cmd *cmd, size_t i) {
  return &part_of_slot[key_slot(cmd->argv[i], cmd->argl[i])];
}

static void forget_parts(const struct part *parts) {
  for (const struct part *p = parts; p; p = p->next) part_of_slot[p->slot] = NULL;
}

void split_start(struct client *c, struct request *q, struct slice bytes) {
  struct cmd cmd;
  if (!front_parse(c, bytes, &cmd)) return;
  const size_t step = cmd_is(&cmd, 0, "mset") ? 2 : 1;
  struct part **end = &q->parts;
  for (size_t i = 1; i < cmd.argc; i += step) {
    struct part **p = part_of_key(&cmd, i);
    if (!*p && (*p = part_add(c, c->sent, end, (int)(p - part_of_slot)))) end = &(*p)->next;
    if (!*p) break;
    (*p)->position += step; /* counts its arguments */
  }
  int rc = c->closing ? DW_NO_MEMORY : DW_OK;
  for (struct part *p = q->parts; p && rc == DW_OK; p = p->next)
    if ((rc = resp_array(&p->command, p->position + 1)) == DW_OK) rc = resp_bulk(&p->command, cmd.argv[0], cmd.argl[0]);
  for (size_t i = 1; i < cmd.argc && rc == DW_OK; i += step) {
    struct buf *command = &(*part_of_key(&cmd, i))->command;
    for (size_t k = i; k < i + step && rc == DW_OK; k++) rc = resp_bulk(command, cmd.argv[k], cmd.argl[k]);
  }
  forget_parts(q->parts);
  if (rc) client_end(c, NULL);
  for (struct part *p = q->parts; p && !c->closing; p = p->next) part_start(c, p, bytes);
}

/* Advances over the next header in the part's reply, and over its string. */
static int skip_header(struct part *p) {
  struct reply_header h;
  const int rc = reply_header_parse(&node_replies, p->reply.data + p->position, p->reply.len - p->position, &h);
  if (rc == DW_OK) p->position += h.size + h.body;
  return rc;
}

void split_merge_values(struct client *c, struct request *q) {
  struct buf *out = &c->front->reply;
  struct cmd cmd;
  if (!front_parse(c, first_request_bytes(c), &cmd)) return;
  int rc = resp_array(out, cmd.argc - 1);
  for (struct part *p = q->parts; p && rc == DW_OK; p = p->next) {
    part_of_slot[p->slot] = p;
    p->position = 0;
    rc = skip_header(p);
  }
  for (size_t i = 1; i < cmd.argc && rc == DW_OK; i++) {
    struct part *p = *part_of_key(&cmd, i);
    const size_t at = p->position;
    if ((rc = skip_header(p)) == DW_OK) rc = buf_append(out, p->reply.data + at, p->position - at);
  }
  forget_parts(q->parts);
  if (rc) out->len = 0;
}
