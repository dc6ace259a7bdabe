# Daemons under a service manager, and the Debian packages: docs/operations/deploy/install.md.
if(TARGET dabbawal AND NOT DW_SANITIZE AND NOT DW_COVERAGE)
  add_library(dwstuck SHARED package/stuck.c)
  target_link_libraries(dwstuck PRIVATE dw_flags ${CMAKE_DL_LIBS})
  add_test(NAME package.notify COMMAND python3 ${PROJECT_SOURCE_DIR}/tests/package/notify_test.py ${PROJECT_SOURCE_DIR} ${PROJECT_BINARY_DIR})
  set_tests_properties(package.notify PROPERTIES TIMEOUT 300 LABELS integration)
  add_test(NAME package.packages COMMAND ${PROJECT_SOURCE_DIR}/tests/package/packages_test.sh ${PROJECT_SOURCE_DIR} ${PROJECT_BINARY_DIR})
  set_tests_properties(package.packages PROPERTIES TIMEOUT 3000 LABELS integration COST 300)
endif()
