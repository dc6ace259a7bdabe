/* Checks the command-line options of `dabbawal load` that describe the input. */
#ifndef DW_CLI_LOAD_LOAD_FLAGS_H
#define DW_CLI_LOAD_LOAD_FLAGS_H

#include "replication/cli/load/load_parse.h"

struct load_flag_texts { /* NULL or false if not given */
  const char *format, *key, *value, *prefix, *ttl, *delimiter, *skip_lines, *encoding;
  bool hash, header, no_header, allow_duplicates;
};

struct load_flags {
  enum load_format format, suggested; /* as in struct load_parser */
  struct load_options options;
  bool is_dump;        /* the file name ends in .rdb */
  const char *charset; /* to convert the input from; NULL if there is none */
};

/* Prints each mistake, and returns false if there was one. The result points into the texts. */
bool load_flags_parse(const struct load_flag_texts *, const char *file_name, struct load_flags *);

#endif
