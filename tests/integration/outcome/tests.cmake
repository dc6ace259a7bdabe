# Every command that writes is fenced while it waits: docs/operations/writes-in-doubt.md.
if(TARGET dabbawal AND DW_LUA AND NOT DW_SANITIZE STREQUAL "thread" AND NOT DW_COVERAGE)
  add_test(NAME integration.fenced_writes COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_LIST_DIR}/fenced_writes_test.py ${PROJECT_SOURCE_DIR} ${PROJECT_BINARY_DIR})
  set_tests_properties(integration.fenced_writes PROPERTIES TIMEOUT 600 LABELS integration COST 60)
endif()
