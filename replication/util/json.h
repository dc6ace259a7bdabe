/* Helpers for JSON with cJSON. Only the programs link them; the embedded library loads cJSON on demand.
 *
 * Each function that adds something returns false or NULL if memory runs out or its first argument is NULL, so one &&
 * chain checks a whole document. The `_if` forms add null unless `known` is true. */
#ifndef DW_UTIL_JSON_H
#define DW_UTIL_JSON_H

#include <cjson/cJSON.h>
#include <stdbool.h>
#include <stdint.h>

bool json_null(cJSON *, const char *name);
bool json_bool(cJSON *, const char *name, bool value);
bool json_bool_if(cJSON *, const char *name, bool known, bool value);
/* These write every digit. cJSON's own numbers are doubles, which round values above 2^53. */
bool json_u64(cJSON *, const char *name, uint64_t value);
bool json_u64_if(cJSON *, const char *name, bool known, uint64_t value);
bool json_i64_if(cJSON *, const char *name, bool known, int64_t value);
/* These write the number as a string, because JavaScript would round a node id. */
bool json_id(cJSON *, const char *name, uint64_t id);
bool json_id_or_null(cJSON *, const char *name, uint64_t id); /* 0 adds null */
/* Replaces unprintable bytes with '?', because the text may come from a user or another node. NULL adds null. */
bool json_text(cJSON *, const char *name, const char *text);
cJSON *json_append_object(cJSON *array); /* the array owns the new object */

/* Returns a string member, after replacing its unprintable bytes with '?' in place. Returns `otherwise` if there is no
 * such string. */
const char *json_get_text(const cJSON *, const char *name, const char *otherwise);

/* Deletes the document and returns its compact text, which the caller frees. Returns NULL unless it is `complete`. */
char *json_finish(cJSON *, bool complete);
/* Adds the members of json_finish(more, complete) to the text of an object, as text_json_join does. */
char *json_join(char *object, cJSON *more, bool complete, size_t *n);

#endif
