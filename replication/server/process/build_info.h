/* Which build a program is: builds of one release number differ, and during an upgrade it matters which node runs which. */
#ifndef DW_CMD_BUILD_NAME_H
#define DW_CMD_BUILD_NAME_H

const char *build_name(void);                  /* static; the version of its package, else dw_version() */
void build_print_version(const char *program); /* the line of --version, on stdout */

#endif
