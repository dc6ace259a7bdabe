# Script for `cmake -P`, run by every build: writes OUT, a C file with the commit that --version prints. OUT changes only when the commit does.
# COMMIT names the commit; if it is empty, git is asked about the checkout in SOURCE.
cmake_minimum_required(VERSION 4.4)
if(NOT COMMIT AND EXISTS ${SOURCE}/.git)
  execute_process(COMMAND git -C ${SOURCE} rev-parse --short=8 HEAD OUTPUT_VARIABLE COMMIT OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
endif()
if(NOT COMMIT)
  set(COMMIT unknown)
endif()
file(CONFIGURE OUTPUT ${OUT} CONTENT "const char build_commit[] = \"@COMMIT@\";\n" @ONLY)
