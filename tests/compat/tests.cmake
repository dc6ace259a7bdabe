# The compatibility guarantees of docs/operations/deploy/upgrading.md.
if(TARGET dabbawal AND TARGET dabbawal_shared AND NOT DW_SANITIZE AND NOT DW_COVERAGE)
  set(compat python3 ${CMAKE_CURRENT_LIST_DIR}/compat_test.py ${PROJECT_SOURCE_DIR} ${PROJECT_BINARY_DIR})
  foreach(part names data program)
    add_test(NAME compat.${part} COMMAND ${compat} ${part})
    set_tests_properties(compat.${part} PROPERTIES TIMEOUT 600 LABELS compat)
  endforeach()
  set_tests_properties(compat.names compat.data PROPERTIES RESOURCE_LOCK compat_stored_ports)

  # These build an earlier release.
  add_test(NAME compat.nodes COMMAND ${compat} nodes 54d37e1)
  add_test(NAME compat.mixed COMMAND python3 ${CMAKE_CURRENT_LIST_DIR}/mixed_test.py ${PROJECT_SOURCE_DIR} ${PROJECT_BINARY_DIR})
  add_test(NAME compat.nodes_9fddb84 COMMAND ${compat} nodes 9fddb84)
  set_tests_properties(compat.nodes compat.mixed compat.nodes_9fddb84 PROPERTIES TIMEOUT 1200 LABELS compat COST 60)
endif()
