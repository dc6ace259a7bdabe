add_test(NAME integration.failover_fetch
  COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_LIST_DIR}/fetch_test.py ${PROJECT_SOURCE_DIR} ${PROJECT_BINARY_DIR})
set_tests_properties(integration.failover_fetch PROPERTIES TIMEOUT 300 LABELS integration)
add_test(NAME integration.planned_change
  COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_LIST_DIR}/planned_change_test.py ${PROJECT_SOURCE_DIR} ${PROJECT_BINARY_DIR})
set_tests_properties(integration.planned_change PROPERTIES TIMEOUT 300 LABELS integration)
