# What a node reports about damaged files, stalled commits and its protection, and how it stops while a read hangs.
if(TARGET dwhang AND NOT DW_COVERAGE)
  add_test(NAME integration.health
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_LIST_DIR}/health_test.py ${PROJECT_SOURCE_DIR} ${PROJECT_BINARY_DIR})
  set_tests_properties(integration.health PROPERTIES TIMEOUT 300 LABELS integration ENVIRONMENT DW_LUA=${DW_LUA})
endif()
