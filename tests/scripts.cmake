# Finds the test scripts. ctest reads this file at each run, so a new or changed script needs no new CMake run.
#
# Each NAME_test.py and NAME_test.sh under tests/ is a test, and so is any other script there that has a "# test:" line. It is called
# with SOURCE_DIR BUILD_DIR, and runs in the builds without instrumentation. Its name comes from its path:
# integration/doctor/json_test.py is integration.doctor.json. Each "# test:" line registers the script once, with these words:
#   asan, tsan, coverage   also run it in that build
#   lua                    it needs daemons that have Lua
#   npm                    it needs the packages that the test with the word installs-npm installs
#   computes               it has no timers, so it can run at low priority
#   seconds=N              about how long it takes; long tests start first, and get a longer time limit
#   lock=NAME              do not run it beside another test with this lock
#   off                    do not register it
#   -- ARGUMENT...         further arguments, which are also appended to the name
#
# The file that includes this one sets source, build, variant, has_lua and python.
cmake_policy(VERSION 3.20)

function(register_script path line)
  separate_arguments(words UNIX_COMMAND "${line}")
  set(arguments "")
  list(FIND words -- separator)
  if(NOT separator EQUAL -1)
    list(SUBLIST words ${separator} -1 arguments)
    list(POP_FRONT arguments)
    list(SUBLIST words 0 ${separator} words)
  endif()

  string(REGEX REPLACE "(_test)?\\.(py|sh)$" "" name ${path})
  string(REPLACE / . name ${name})
  string(JOIN . name ${name} ${arguments})

  set(labels script)
  set(properties "")
  set(timeout 600)
  foreach(word ${words})
    if(word STREQUAL "npm")
      list(APPEND properties FIXTURES_REQUIRED npm)
    elseif(word STREQUAL "installs-npm")
      list(APPEND properties FIXTURES_SETUP npm)
    elseif(word STREQUAL "computes")
      list(APPEND labels computes)
    elseif(word MATCHES "^seconds=([0-9]+)$")
      list(APPEND properties COST ${CMAKE_MATCH_1})
      math(EXPR timeout "600 + 5 * ${CMAKE_MATCH_1}")
    elseif(word MATCHES "^lock=(.+)")
      list(APPEND properties RESOURCE_LOCK ${CMAKE_MATCH_1})
    elseif(NOT word MATCHES "^(asan|tsan|coverage|lua|off)$")
      message(FATAL_ERROR "tests/${path}: unknown word '${word}' after '# test:'; see tests/scripts.cmake")
    endif()
  endforeach()
  if("off" IN_LIST words OR ("lua" IN_LIST words AND NOT has_lua) OR NOT (variant STREQUAL "plain" OR variant IN_LIST words))
    return()
  endif()

  set(interpreter bash)
  if(path MATCHES "\\.py$")
    set(interpreter ${python} -B)
  endif()
  add_test(${name} ${interpreter} ${source}/tests/${path} ${source} ${build} ${arguments})
  set_tests_properties(${name} PROPERTIES TIMEOUT ${timeout} LABELS "${labels}" ${properties}
    ENVIRONMENT "DW_LUA=${has_lua};TSAN_OPTIONS=suppressions=${source}/tests/support/tsan.supp")
endfunction()

file(GLOB_RECURSE scripts RELATIVE ${source}/tests ${source}/tests/*.py ${source}/tests/*.sh)
foreach(path ${scripts})
  file(STRINGS ${source}/tests/${path} lines REGEX "^# test:")
  if(NOT lines AND path MATCHES "_test\\.(py|sh)$")
    set(lines "# test:")
  endif()
  foreach(line ${lines})
    string(SUBSTRING "${line}" 7 -1 line)
    register_script(${path} "${line}")
  endforeach()
endforeach()
