# Tests of the language bindings and the embedding guide. The C++ tests are built only if a C++ compiler is available.
if(NOT DW_SANITIZE AND NOT DW_COVERAGE)
  add_test(NAME bindings.python COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/python_test.py ${PROJECT_SOURCE_DIR} ${PROJECT_BINARY_DIR})
  add_test(NAME bindings.embedding COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/embedding_test.sh ${PROJECT_SOURCE_DIR} ${PROJECT_BINARY_DIR})
  add_test(NAME bindings.wallet COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/wallet_test.py ${PROJECT_SOURCE_DIR} ${PROJECT_BINARY_DIR})
  add_test(NAME bindings.compilers COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/compilers_test.sh ${PROJECT_SOURCE_DIR})
  set_tests_properties(bindings.python bindings.embedding bindings.wallet bindings.compilers PROPERTIES TIMEOUT 300 LABELS bindings)
endif()

include(CheckLanguage)
check_language(CXX)
if(NOT CMAKE_CXX_COMPILER)
  return()
endif()
set(CMAKE_CXX_COMPILER_LAUNCHER ${CMAKE_C_COMPILER_LAUNCHER})
enable_language(CXX)
if(DW_SANITIZE AND NOT CMAKE_CXX_COMPILER_ID STREQUAL CMAKE_C_COMPILER_ID) # two compilers' sanitizers do not mix
  return()
endif()

function(dw_cpp_test name)
  add_executable(${name} ${name}.cpp)
  set_target_properties(${name} PROPERTIES CXX_STANDARD 17 CXX_STANDARD_REQUIRED ON CXX_EXTENSIONS OFF)
  target_link_libraries(${name} PRIVATE dw_flags dabbawal::dabbawal ${ARGN})
  if(DW_SANITIZE) # optimizing the instrumented templates takes far longer than the test runs
    set_source_files_properties(${name}.cpp PROPERTIES COMPILE_OPTIONS -O0)
  endif()
  add_test(NAME bindings.${name} COMMAND ${name})
  set_tests_properties(bindings.${name} PROPERTIES TIMEOUT 600 LABELS bindings
    ENVIRONMENT "TSAN_OPTIONS=suppressions=${PROJECT_SOURCE_DIR}/tests/support/tsan.supp")
endfunction()
dw_cpp_test(cpp_test dw_test_support PkgConfig::CHECK ${CMAKE_DL_LIBS})
dw_cpp_test(cpp_plain_test)
target_compile_options(cpp_plain_test PRIVATE -fno-exceptions -fno-rtti)
