/* Memory straight from the kernel, for large tables that come and go.
 *
 * What malloc gives for them it takes as a measure: freed once, they have it keep as much for good, of everything that
 * the process frees. And what is not in use for a while can go back without being freed.
 */
#ifndef DW_BASE_PAGES_H
#define DW_BASE_PAGES_H

#include <stddef.h>

void *pages_new(size_t n);          /* zeroed; takes memory as it is written to; NULL: there is none */
size_t pages_all_used(size_t n);    /* what to ask for if all n are about to be written: many end with a large page */
void pages_free(void *, size_t n);  /* NULL is fine */
void pages_clear(void *, size_t n); /* all of them: zeroed again, and taking no memory */

#endif
