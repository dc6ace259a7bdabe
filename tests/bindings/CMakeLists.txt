# The tests of the C++ header. They are built only if a C++ compiler is available.
include(CheckLanguage)
check_language(CXX)
if(NOT CMAKE_CXX_COMPILER)
  return()
endif()
enable_language(CXX)
if(DW_SANITIZE AND NOT CMAKE_CXX_COMPILER_ID STREQUAL CMAKE_C_COMPILER_ID) # two compilers' sanitizers do not mix
  return()
endif()

function(dw_cpp_test name)
  add_executable(${name} ${name}.cpp)
  set_target_properties(${name} PROPERTIES CXX_STANDARD 17 CXX_STANDARD_REQUIRED ON CXX_EXTENSIONS OFF)
  target_link_libraries(${name} PRIVATE dw_flags ${ARGN} $<TARGET_NAME_IF_EXISTS:dw_sanitizer_hooks>)
  if(DW_SANITIZE STREQUAL "thread") # gold would still export what a library refers to
    target_link_options(${name} PRIVATE -fuse-ld=bfd LINKER:--version-script=${CMAKE_CURRENT_SOURCE_DIR}/local_templates.map)
  endif()
  # Optimizing the templates takes far longer than the test runs. _FORTIFY_SOURCE needs at least -Og.
  set_source_files_properties(${name}.cpp PROPERTIES COMPILE_OPTIONS $<IF:$<BOOL:${DW_SANITIZE}>,-O0,-Og>)
  add_test(NAME bindings.${name} COMMAND ${name})
  set_tests_properties(bindings.${name} PROPERTIES TIMEOUT 600
    ENVIRONMENT "TSAN_OPTIONS=suppressions=${PROJECT_SOURCE_DIR}/tests/support/tsan.supp")
endfunction()
if(TARGET dabbawal_server AND NOT DW_COVERAGE AND NOT DW_SANITIZE STREQUAL "thread")
  dw_cpp_test(cpp_test dabbawal::server dw_test_support PkgConfig::CHECK ${CMAKE_DL_LIBS})
  target_compile_definitions(cpp_test PRIVATE WITH_SERVER)
else()
  dw_cpp_test(cpp_test dabbawal::dabbawal dw_test_support PkgConfig::CHECK ${CMAKE_DL_LIBS})
endif()
dw_cpp_test(cpp_plain_test dabbawal::dabbawal)
target_compile_options(cpp_plain_test PRIVATE -fno-exceptions -fno-rtti)
