# Fuzz targets. With DW_FUZZ (clang, ./dw fuzz) each fuzz_NAME.c becomes a libFuzzer program. In every other build it is a
# plain program that replays its seeds and its corpus, and a test: fuzz.NAME.
set(CMAKE_LINK_DEPENDS_NO_SHARED ON)
set(product dw_programs)
if(TARGET dw_programs_for_tests)
  set(product dw_programs_for_tests)
endif()
add_library(dw_fuzz_support STATIC support/fuzz.c support/logs.c ../tests/support/faults/mem_env.c ../tests/support/models/memlog.c
  ../tests/support/models/repl_sim.c ../tests/support/certs.c)
target_link_libraries(dw_fuzz_support PRIVATE dw_flags ${product})

function(dw_fuzz_program name)
  add_executable(${name} ${ARGN})
  target_include_directories(${name} PRIVATE ${PROJECT_SOURCE_DIR})
  target_link_libraries(${name} PRIVATE dw_flags dw_fuzz_support ${product})
endfunction()

# Writes what the production encoders make: fuzz_seeds DIR fills DIR/NAME for each target.
dw_fuzz_program(fuzz_seeds support/seeds.c support/seeds_log.c support/seeds_shard.c support/seeds_talk.c)

set(seeds ${CMAKE_CURRENT_BINARY_DIR}/seeds)
if(NOT DW_FUZZ)
  add_test(NAME fuzz.seeds COMMAND fuzz_seeds ${seeds})
  set_tests_properties(fuzz.seeds PROPERTIES FIXTURES_SETUP fuzz_seeds COST 1)
endif()

file(GLOB FUZZ_TARGETS CONFIGURE_DEPENDS fuzz_*.c)
foreach(source ${FUZZ_TARGETS})
  get_filename_component(name ${source} NAME_WE)
  string(REGEX REPLACE "^fuzz_" "" target ${name})
  if(DW_FUZZ)
    dw_fuzz_program(${name} ${source})
    target_link_options(${name} PRIVATE -fsanitize=fuzzer)
  else()
    dw_fuzz_program(${name} ${source} support/replay.c)
    add_test(NAME fuzz.${target} COMMAND ${name} ${seeds}/${target} ${CMAKE_CURRENT_SOURCE_DIR}/corpus/${target})
    set_tests_properties(fuzz.${target} PROPERTIES FIXTURES_REQUIRED fuzz_seeds LABELS computes TIMEOUT 300)
  endif()
endforeach()
