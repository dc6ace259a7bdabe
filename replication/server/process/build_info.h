/* Identifies the build. Builds with the same release number can differ, which matters during an upgrade. */
#ifndef DW_PROCESS_BUILD_INFO_H
#define DW_PROCESS_BUILD_INFO_H

const char *build_name(void);                  /* static string: the package version, or else dw_version() */
void build_print_version(const char *program); /* prints the --version line to stdout */

#endif
