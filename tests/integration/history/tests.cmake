if(TARGET dabbawal-primary)
  add_test(NAME integration.lost_history COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_LIST_DIR}/lost_history_test.py ${PROJECT_SOURCE_DIR} ${PROJECT_BINARY_DIR})
  set_tests_properties(integration.lost_history PROPERTIES TIMEOUT 300 LABELS integration)
endif()
