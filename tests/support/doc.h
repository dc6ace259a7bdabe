/* Checks documents that are generated from a table in the code. With DW_WRITE_DOCS=1 in the environment, the test
 * regenerates them. */
#ifndef DW_TESTS_DOC_H
#define DW_TESTS_DOC_H

#include <stdio.h>

/* Text for a cell of a table: bars and angle brackets mean something else in Markdown. */
void doc_cell(FILE *, const char *text);

/* The text of docs/NAME, the caller's to free. A check fails if it can't be read. */
char *doc_read(const char *name);

/* docs/NAME has to say `should`; with DW_WRITE_DOCS=1 it is made to. */
void doc_check(const char *name, const char *should);

#endif
