# Programs that embed a node, built from one source: with libdabbawal, with libdabbawal-server, and wrongly with both.
if(TARGET dabbawal_server AND NOT DW_COVERAGE)
  foreach(host embedding_host embedding_server_host embedding_both_host)
    add_executable(${host} ${CMAKE_CURRENT_LIST_DIR}/host.c)
    target_link_libraries(${host} PRIVATE dw_flags)
  endforeach()
  target_link_libraries(embedding_host PRIVATE dabbawal::dabbawal)
  target_link_libraries(embedding_server_host PRIVATE dabbawal::server)
  target_link_libraries(embedding_both_host PRIVATE dabbawal::dabbawal dabbawal::server)
  target_compile_definitions(embedding_server_host PRIVATE WITH_SERVER)
  target_compile_definitions(embedding_both_host PRIVATE WITH_SERVER)
  add_test(NAME integration.embedded_cluster
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_LIST_DIR}/embedded_cluster_test.py ${PROJECT_SOURCE_DIR} ${PROJECT_BINARY_DIR})
  set_tests_properties(integration.embedded_cluster PROPERTIES TIMEOUT 300 LABELS integration
    ENVIRONMENT "DW_LUA=${DW_LUA};TSAN_OPTIONS=suppressions=${PROJECT_SOURCE_DIR}/tests/support/tsan.supp")
endif()
