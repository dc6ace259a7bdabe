/* Allocates memory directly from the kernel, for large temporary tables.
 *
 * After malloc frees one large block, it raises its thresholds and permanently retains that much of whatever the
 * process frees. Direct mappings avoid this. They also let idle memory return to the kernel without being freed. */
#ifndef DW_WAL_BASE_PAGE_ALLOC_H
#define DW_WAL_BASE_PAGE_ALLOC_H

#include <stddef.h>

void *pages_new(size_t n); /* Returns zeroed memory, or NULL on failure. Pages use RAM only after they are written. */
/* Returns the size to request if all n bytes will be written soon. Large sizes are rounded up to whole huge pages. */
size_t pages_all_used(size_t n);
void pages_free(void *, size_t n);  /* accepts NULL */
void pages_clear(void *, size_t n); /* zeroes a whole allocation and releases its RAM */

#endif
