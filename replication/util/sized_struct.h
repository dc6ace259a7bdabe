/* Public structs that grow at their ends. The caller passes the size that it was compiled with. */
#ifndef DW_UTIL_SIZED_STRUCT_H
#define DW_UTIL_SIZED_STRUCT_H

#include <stddef.h>

struct sized_struct {
  const char *name; /* "dw_coordinator" */
  size_t first;     /* the size in the first release that had it */
  size_t size;      /* the size in this release */
};
#define SIZED_STRUCT(type, first_last_field)                                                                           \
  (&(const struct sized_struct){#type, offsetof(type, first_last_field) + sizeof(((type *)0)->first_last_field),       \
                                sizeof(type)})

/* Returns DW_INVALID if no release had such a small struct. */
int sized_check(const struct sized_struct *, size_t given_size);
/* Copies the caller's struct over the defaults in `whole`. `given` may be NULL. Returns the error of sized_check, or
 * DW_UNSUPPORTED if a field of a later release is set. */
int sized_read(const struct sized_struct *, void *whole, const void *given, size_t given_size);
/* Fills the caller's struct, with zeros in the fields of later releases. `out` may be NULL. */
void sized_write(const struct sized_struct *, const void *whole, void *out, size_t out_size);

#endif
