# Every tests/<group>/[<folder>/]<layer>_*_test.c is one Check program, linked with its layer and those below:
#   wal_x_test.c -> dw_wal_all, engine_x_test.c -> dw_engine_all, replication_x_test.c; all others -> dw_programs.
# Shared helpers live in tests/support/. scripts.cmake finds the test scripts, and runner/tiers.py chooses the quick tier.
find_program(DW_PYTHON python3 HINTS /usr/bin) # the scripts import Debian's modules
file(GLOB_RECURSE SUPPORT_SOURCES CONFIGURE_DEPENDS support/*.c)
list(FILTER SUPPORT_SOURCES EXCLUDE REGEX "/tsan_close\\.c$")
if(SUPPORT_SOURCES)
  add_library(dw_test_support STATIC ${SUPPORT_SOURCES})
  target_link_libraries(dw_test_support PRIVATE dw_flags PkgConfig::OPENSSL)
  target_compile_definitions(dw_test_support PUBLIC _mark_point=sampled_mark_point) # support/sampled_marks.c
  # The sanitizers are there for the product. In this model of etcd and the nodes, they took half of the random failover test's time.
  set_source_files_properties(support/models/failover_sim.c PROPERTIES COMPILE_OPTIONS "-fno-sanitize=all;-O2")
  set_source_files_properties(support/doc.c support/s3_servers.c PROPERTIES COMPILE_DEFINITIONS DW_SOURCE_DIR="${PROJECT_SOURCE_DIR}")
endif()
if(DW_SANITIZE STREQUAL "thread") # an object file, not a member of the archive: it has to take precedence over the sanitizer's library
  add_library(dw_sanitizer_hooks OBJECT support/tsan_close.c)
  target_link_libraries(dw_sanitizer_hooks PRIVATE dw_flags)
endif()
foreach(program dabbawal dabbawal-primary dabbawal-follower dabbawal-router)
  if(DW_SANITIZE STREQUAL "thread" AND TARGET ${program})
    target_link_libraries(${program} PRIVATE dw_sanitizer_hooks)
  elseif(DW_SANITIZE AND TARGET ${program}) # Each start would otherwise relocate megabytes of ASan's and UBSan's tables.
    target_link_options(${program} PRIVATE -no-pie)
  endif()
endforeach()

# The sanitized builds have hundreds of test programs. They link shared libraries, so that a change to the product links one library
# again and no test program. The other builds test the objects that are shipped, whose internal functions no shared library can export.
set(CMAKE_LINK_DEPENDS_NO_SHARED ON)
function(dw_library_for_tests archive)
  if(NOT DW_SANITIZE)
    add_library(${archive}_for_tests ALIAS ${archive})
    return()
  endif()
  add_library(${archive}_for_tests SHARED ${ARGN})
  set_target_properties(${archive}_for_tests PROPERTIES LINKER_LANGUAGE C)
  target_link_libraries(${archive}_for_tests PRIVATE dw_flags PUBLIC ${DW_LIBS})
  target_link_options(${archive}_for_tests PRIVATE LINKER:-Bsymbolic-functions)
endfunction()
dw_library_for_tests(dw_replication_all ${below})
if(TARGET dw_programs)
  dw_library_for_tests(dw_programs $<TARGET_OBJECTS:dw_programs> ${lua_object})
  if(DW_SANITIZE)
    set_source_files_properties(${lua_object} PROPERTIES EXTERNAL_OBJECT ON GENERATED ON)
    get_target_property(libraries dw_programs INTERFACE_LINK_LIBRARIES)
    list(TRANSFORM libraries REPLACE "^dw_replication_all$" dw_replication_all_for_tests)
    target_link_libraries(dw_programs_for_tests PUBLIC ${libraries})
    add_dependencies(dw_programs_for_tests dw_programs)
    # This build also exports dw_fail. The check for a second copy of the library needs this library's own.
    target_link_options(dabbawal_server PRIVATE LINKER:-Bsymbolic-functions)
  endif()
endif()

# What tests/faults/ can make fail: support/faults/fault_calls.c has a wrapper for each (the linker complains if not).
set(FAULT_CALLS
  _mark_point open pwrite pwritev malloc calloc realloc strdup ZSTD_createCCtx ZSTD_createDCtx XXH3_createState
  ZSTD_compressCCtx ZSTD_decompressDCtx ZSTD_compressStream2 ZSTD_decompressStream pthread_create read pread fdatasync fsync fstat lstat ftruncate fallocate
  rename unlink mkdir rmdir flock getrandom opendir readdir socket bind listen getsockname getaddrinfo accept4
  uv_loop_init uv_async_init uv_poll_init uv_tcp_init uv_tcp_open uv_tcp_connect uv_read_start
  uv_write uv_try_write uv_queue_work rocksdb_open rocksdb_open_for_read_only rocksdb_get_pinned rocksdb_write
  rocksdb_sstfilewriter_open rocksdb_sstfilewriter_finish rocksdb_ingest_external_file
  rocksdb_flush rocksdb_checkpoint_object_create rocksdb_checkpoint_create rocksdb_iter_get_error)
list(TRANSFORM FAULT_CALLS PREPEND "LINKER:--wrap=")

function(dw_test source)
  get_filename_component(name ${source} NAME_WE)
  file(RELATIVE_PATH path ${CMAKE_CURRENT_SOURCE_DIR} ${source})
  string(REGEX MATCH "^[a-z]+" group ${path})
  string(REGEX MATCH "^[a-z]+" layer ${name})
  set(lib dw_${layer}_all)
  if(NOT layer MATCHES "^(wal|engine|replication)$")
    set(lib dw_programs)
  endif()
  if(NOT TARGET ${lib})
    return()
  endif()
  add_executable(${name} ${source})
  target_link_libraries(${name} PRIVATE dw_flags PkgConfig::CHECK dwclock)
  if(DW_SANITIZE)
    target_link_libraries(${name} PRIVATE $<TARGET_NAME_IF_EXISTS:dw_sanitizer_hooks>)
  endif()
  if(name MATCHES "^(resp_sentinel_client|replication_golden|engine_diverged|engine_collection_golden|engine_merge_rules)_test$") # a path in the flags: ccache knows no other checkout's
    target_compile_definitions(${name} PRIVATE DW_GOLDEN_DIR="${CMAKE_CURRENT_SOURCE_DIR}/golden")
  endif()
  if(TARGET dw_test_support)
    target_link_libraries(${name} PRIVATE dw_test_support)
  endif()
  if(group STREQUAL "faults") # the linker can wrap only the calls of a static library
    target_link_options(${name} PRIVATE ${FAULT_CALLS})
  elseif(lib STREQUAL "dw_programs")
    set(lib dw_programs_for_tests)
  elseif(DW_SANITIZE)
    set(lib dw_replication_all_for_tests)
  endif()
  target_link_libraries(${name} PRIVATE ${lib})
  if(NOT DW_UNITS AND NOT group STREQUAL "integration" AND NOT name STREQUAL "server_oom_retry_test")
    set_target_properties(${name} PROPERTIES EXCLUDE_FROM_ALL TRUE)
    return()
  endif()
  add_test(NAME ${group}.${name} COMMAND ${name})
  if(name MATCHES "^engine_(calls|replica_calls|store_iter)_test$")
    set_tests_properties(${group}.${name} PROPERTIES LABELS computes)
  elseif(name STREQUAL "replication_failover_random_test")
    set_tests_properties(${group}.${name} PROPERTIES LABELS "computes;deterministic")
  endif()
  # Check's own limit of 4 s a test is meant for hangs; a sanitizer on a busy machine is not one.
  set(env CK_DEFAULT_TIMEOUT=60)
  if(DW_COVERAGE) # -O0, and every branch counted
    set(env CK_DEFAULT_TIMEOUT=300)
  endif()
  list(APPEND env CK_TIMEOUT_MULTIPLIER=4) # the runner's watchdog must end a deadlock first, because only it prints the stacks
  set(timeout 600)
  if(DW_SANITIZE) # tests/support/patience.h
    set(timeout 1200)
    # A process for each test costs 70 ms there, as much as all else together.
    if(NOT name MATCHES "${NEEDS_PROCESSES}")
      list(APPEND env CK_FORK=no)
    endif()
  endif()
  if(DW_SANITIZE STREQUAL "thread")
    list(APPEND env TSAN_OPTIONS=suppressions=${CMAKE_CURRENT_SOURCE_DIR}/support/tsan.supp)
  endif()
  set_tests_properties(${group}.${name} PROPERTIES TIMEOUT ${timeout} ENVIRONMENT "${env}")
endfunction()

# Tests that end their process, or need it to be new.
set(NEEDS_PROCESSES
  "^(server_promises|replication_dns_cache|replication_disk|replication_full_disk|engine_acks|engine_open|engine_store|engine_store_damage|engine_trim|replication_read_only|replication_shipper|replication_receiver)_test$")
file(GLOB_RECURSE TEST_SOURCES CONFIGURE_DEPENDS unit/*_test.c contract/*_test.c integration/*_test.c faults/*_test.c)
if(DW_SANITIZE) # they have a pthread_create of their own, too; and what their threads lock stays locked in a child
  list(FILTER TEST_SOURCES EXCLUDE REGEX "replication_(few_threads|fork)_test")
  list(FILTER TEST_SOURCES EXCLUDE REGEX "server_oom_retry_test") # sanitizers have their own `new`
endif()
if(DW_SANITIZE STREQUAL "thread")
  # The first: the engine's threads read what it arms while they run; others test the server's. The second has one thread,
  # and takes minutes.
  list(FILTER TEST_SOURCES EXCLUDE REGEX "(resp_calls|replication_memory)_test")
  # One thread: state machines, formats, repairs, engines that run without theirs. Whether it uses mutexes rightly the
  # simulated seeds show.
  list(FILTER TEST_SOURCES EXCLUDE REGEX "/wal_(clock|format|pack|repair|repair_failure|shorten|cow_reserve)_test")
  list(FILTER TEST_SOURCES EXCLUDE REGEX
    "/replication_(failover_.*|fence|fetch|formats|golden|lookout|members|member_change|voters|message|pubsub|pair|peer_ids|position|position_wal|promotion|promotion_model|quorum|staleness|checkpoint_transfer|receiver|shipper|readiness)_test")
  list(FILTER TEST_SOURCES EXCLUDE REGEX "/(engine_commit_clock|engine_member_record|engine_primary_clock|engine_expiry_map|engine_store_admission|engine_calls|engine_replica_calls|replication_checkpoint_calls)_test")
  list(FILTER TEST_SOURCES EXCLUDE REGEX "/(server_config|server_config_table|replication_(history|exact)_check|cli_load|cli_load_records|resp_codec|resp_cursors|resp_table|users_login_throttle)_test")
endif()
set_source_files_properties(unit/replication/server/resp/resp_token_test.c unit/replication/server/resp/resp_tools_test.c
  unit/replication/server/resp/commands/resp_write_cost_test.c integration/resp/resp_users_permissions_test.c
  histories/histories.c integration/links/links_rules_test.c PROPERTIES COMPILE_DEFINITIONS DW_HAS_LUA=$<BOOL:${DW_LUA}>) # support/has_lua.h
if(NOT DW_LUA)
  list(FILTER TEST_SOURCES EXCLUDE REGEX "resp_script_test")
endif()
foreach(source ${TEST_SOURCES})
  dw_test(${source})
endforeach()

if(TARGET dw_replication)
  add_subdirectory(sim)
  add_subdirectory(bindings)
endif()

# Deliberate bugs that a unit test must catch, as the simulator those of its own.
function(dw_unit_mutants patches program)
  set(name mutants_${patches})
  set_target_properties(${program} PROPERTIES EXCLUDE_FROM_ALL FALSE)
  add_custom_target(${name}) # what `./dw test FILTER` builds
  add_dependencies(${name} ${program})
  file(GENERATE OUTPUT ${CMAKE_CURRENT_BINARY_DIR}/${name}.env CONTENT
"CC='${CMAKE_C_COMPILER}'
FLAGS='${DW_LINKER} ${CMAKE_C_FLAGS} -O0 -D_GNU_SOURCE -fno-strict-aliasing -fvisibility=hidden'
SOURCE='${PROJECT_SOURCE_DIR}'
PATCHES='${CMAKE_CURRENT_SOURCE_DIR}/mutants/${patches}'
OBJECTS='$<JOIN:$<TARGET_OBJECTS:${program}>;$<TARGET_OBJECTS:dw_wal>;$<TARGET_OBJECTS:dw_engine>;${ARGN}, >'
LIBS='$<TARGET_FILE:dw_test_support> ${ROCKSDB_LIB} $<JOIN:${CHECK_LINK_LIBRARIES};${ZSTD_LINK_LIBRARIES};${XXHASH_LINK_LIBRARIES}, > -lstdc++ -lpthread -lm'
")
  add_test(NAME unit.${name} COMMAND ${DW_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/mutants/run.py ${CMAKE_CURRENT_BINARY_DIR}/${name}.env)
  set_tests_properties(unit.${name} PROPERTIES TIMEOUT 900 LABELS script)
endfunction()
if(TARGET dw_engine AND NOT DW_SANITIZE AND NOT DW_COVERAGE)
  dw_unit_mutants(row_cache engine_store_cache_test)
  dw_unit_mutants(range_cache engine_store_range_cache_test)
  dw_unit_mutants(apply_v2 engine_apply_v2_test)
  dw_unit_mutants(upgrade engine_upgrade_test)
  dw_unit_mutants(clock engine_commit_clock_test)
  dw_unit_mutants(token engine_token_test)
  dw_unit_mutants(counter engine_counter_test)
  dw_unit_mutants(reservations engine_reservations_test)
  dw_unit_mutants(merge_rules engine_merge_rules_test)
  dw_unit_mutants(cert_binding replication_cert_binding_test "$<TARGET_OBJECTS:dw_replication>;${UV_LINK_LIBRARIES}")
  dw_unit_mutants(catch_up replication_catch_up_test "$<TARGET_OBJECTS:dw_replication>;${UV_LINK_LIBRARIES}")
  dw_unit_mutants(commit_gate engine_gate_test)
  dw_unit_mutants(regions replication_regions_test "$<TARGET_OBJECTS:dw_replication>;${UV_LINK_LIBRARIES}")
  dw_unit_mutants(backup_retention replication_backup_retention_test "$<TARGET_OBJECTS:dw_replication>;${UV_LINK_LIBRARIES}")
endif()

if(TARGET users_login_throttle_test AND NOT DW_SANITIZE AND NOT DW_COVERAGE)
  target_sources(users_login_throttle_test PRIVATE ${PROJECT_SOURCE_DIR}/replication/server/users/login_throttle.c) # an object that a mutant can replace
  dw_unit_mutants(login_throttle users_login_throttle_test)
endif()

# Real processes that crash: tests/crash/README.md. Slow, so in CI by the plain build alone.
if(TARGET dw_programs)
  function(dw_crash_program name)
    add_executable(${name} ${ARGN})
    target_link_libraries(${name} PRIVATE dw_flags PkgConfig::CHECK dwclock dw_test_support dw_programs_for_tests $<TARGET_NAME_IF_EXISTS:dw_sanitizer_hooks>)
  endfunction()
  dw_crash_program(dw_kill9 crash/kill9.c crash/cluster.c crash/load.c crash/model.c)
  dw_crash_program(dw_histories histories/histories.c)
  dw_crash_program(dw_failover failover/failover.c failover/cluster.c failover/load.c failover/registers.c
    failover/exact.c failover/rounds.c failover/partition.c failover/verdict.c)
  dw_crash_program(dw_powercut powercut/powercut.c powercut/scenario.c powercut/history.c powercut/image.c)
  if(DW_SANITIZE)
    add_test(NAME crash.failover_few COMMAND dw_failover --pause 15 --lease 10000 --slow-stops --rounds kill,switchover,cut,retire)
    set_tests_properties(crash.failover_few PROPERTIES TIMEOUT 300
      ENVIRONMENT "TSAN_OPTIONS=suppressions=${CMAKE_CURRENT_SOURCE_DIR}/support/tsan.supp")
  else()
    add_executable(dw_recover powercut/recover.c)
    target_link_libraries(dw_recover PRIVATE dw_flags dw_engine_all)
    add_dependencies(dw_powercut dw_recover)
    add_library(dwrecorder SHARED powercut/recorder.c)
    target_link_libraries(dwrecorder PRIVATE dw_flags ${CMAKE_DL_LIBS})
    # Under gcov, shares that run what there is to run, once or twice: a process that is killed writes no counts anyway.
    if(DW_COVERAGE)
      set(images 60)
      set(FAILOVER_kill --rounds kill,cut)
      set(FAILOVER_switchover --lease 30000 --slow-stops --rounds switchover*2,retire)
      set(FAILOVER_partition --lease 3000 --rounds isolate,stop)
      set(seconds 8)
      set(cycles 4)
    else()
      set(images 500)
      # A lease is short only in rounds that wait for it to expire. The limits show that the other rounds do not wait for it.
      set(FAILOVER_kill --lease 30000 --rounds kill*20 --limits 15000,0,0)
      set(FAILOVER_switchover --lease 30000 --slow-stops --rounds switchover*20,retire*5 --limits 0,0,15000)
      set(FAILOVER_partition --lease 3000 --rounds stop*5,cut*2,isolate*2,unplug,deaf,mute)
      set(seconds 30)
      set(cycles 60)
    endif()
    add_library(dwhang SHARED failover/hang.c)
    target_link_libraries(dwhang PRIVATE dw_flags ${CMAKE_DL_LIBS})
    add_dependencies(dw_failover dwhang)
    set(FAILOVER_hang --hang $<TARGET_FILE:dwhang> --rounds hang)
    set(FAILOVER_stay --lease 10000 --rounds nopeers,split,flank,slow)
    set(FAILOVER_keep --lease 10000 --keep --rounds lose,kill,pause)
    add_test(NAME crash.powercut COMMAND dw_powercut --recorder $<TARGET_FILE:dwrecorder> --images ${images})
    set_tests_properties(crash.powercut PROPERTIES TIMEOUT 600)
    # In pieces, so that two run side by side: most of their time is waiting for leases.
    foreach(piece kill switchover partition stay keep hang)
      add_test(NAME crash.failover_${piece} COMMAND dw_failover --pause 15 ${FAILOVER_${piece}})
      set_tests_properties(crash.failover_${piece} PROPERTIES TIMEOUT 600)
    endforeach()
    add_test(NAME crash.histories COMMAND dw_histories --seconds ${seconds})
    set_tests_properties(crash.histories PROPERTIES TIMEOUT 600)
    add_test(NAME crash.kill9 COMMAND dw_kill9 --cycles ${cycles})
    add_test(NAME crash.kill9_encrypted COMMAND dw_kill9 --cycles 6 --encrypt 1)
    add_test(NAME crash.powercut_encrypted COMMAND dw_powercut --recorder $<TARGET_FILE:dwrecorder> --images 40 --encrypt 1)
    set_tests_properties(crash.kill9 crash.kill9_encrypted crash.powercut_encrypted PROPERTIES TIMEOUT 600)
  endif()
endif()

# Libraries that scripts preload into a daemon: a slow disk, and a deadlock.
if(TARGET dabbawal AND NOT DW_SANITIZE)
  add_library(dwslow SHARED integration/server/forecast_slow.c)
  add_library(dwstuck SHARED package/stuck.c)
  foreach(library dwslow dwstuck)
    target_link_libraries(${library} PRIVATE dw_flags ${CMAKE_DL_LIBS})
  endforeach()
endif()

# These two also work beside a sanitizer, and in programs without one, so they do not get the build's flags.
foreach(name clock stalls)
  add_library(dw${name} SHARED preload/${name}.c)
  target_compile_definitions(dw${name} PRIVATE _GNU_SOURCE)
  target_include_directories(dw${name} PRIVATE ${PROJECT_SOURCE_DIR})
  target_link_libraries(dw${name} PRIVATE ${CMAKE_DL_LIBS})
endforeach()

# What the scripts in integration/, clients/ and operations/ start or load.
add_custom_target(dw_script_programs)
foreach(target dabbawal dabbawal-primary dabbawal-follower dabbawal-router dabbawal_shared dabbawal_server dwslow dwstuck dwhang dwclock dwstalls)
  if(TARGET ${target})
    add_dependencies(dw_script_programs ${target})
  endif()
endforeach()

# A folder can add the programs that its scripts need in a file named tests.cmake.
file(GLOB_RECURSE FOLDER_TESTS CONFIGURE_DEPENDS tests.cmake)
foreach(file ${FOLDER_TESTS})
  include(${file})
endforeach()

if(TARGET dabbawal)
  set(variant plain)
  if(DW_SANITIZE STREQUAL "address")
    set(variant asan)
  elseif(DW_SANITIZE)
    set(variant tsan)
  elseif(DW_COVERAGE)
    set(variant coverage)
  endif()
  file(CONFIGURE OUTPUT find_scripts.cmake CONTENT [[
set(source "@PROJECT_SOURCE_DIR@")
set(build "@PROJECT_BINARY_DIR@")
set(variant @variant@)
set(has_lua @DW_LUA@)
set(python "@DW_PYTHON@")
include("${source}/tests/scripts.cmake")
]] @ONLY)
  set_property(DIRECTORY APPEND PROPERTY TEST_INCLUDE_FILES ${CMAKE_CURRENT_BINARY_DIR}/find_scripts.cmake)
endif()

# Programs for users, which take their own arguments.
if(TARGET dabbawal AND NOT DW_SANITIZE)
  add_test(NAME demo.cluster COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/demo/demo.sh --bin ${PROJECT_BINARY_DIR})
  set_tests_properties(demo.cluster PROPERTIES TIMEOUT 300 LABELS script)
endif()
if(TARGET dabbawal AND NOT DW_SANITIZE AND NOT DW_COVERAGE)
  add_test(NAME demo.regions COMMAND ${DW_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/demo/regions.py --bin ${PROJECT_BINARY_DIR})
  add_test(NAME demo.shards COMMAND ${DW_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/demo/shards.py --bin ${PROJECT_BINARY_DIR})
  set_tests_properties(demo.regions demo.shards PROPERTIES TIMEOUT 300 LABELS script)
  if(DW_LUA) # BullMQ is left out if npm could not reach its registry.
    add_test(NAME clients.job_queues WORKING_DIRECTORY ${PROJECT_BINARY_DIR} COMMAND sh -c
      "\"$0\" --bin . --kills 0 --jobs 5 --libraries rq $(test -e clients/installed && echo bullmq)" ${PROJECT_SOURCE_DIR}/bench/queues/trial.py)
    set_tests_properties(clients.job_queues PROPERTIES TIMEOUT 600 LABELS script FIXTURES_REQUIRED npm)
  endif()
endif()

# The benches, shortly: that they run and their figures can be true. Speed is not a test's business.
if(TARGET bench_commit AND NOT DW_SANITIZE AND NOT DW_COVERAGE)
  set(BENCH_FLAGS_wire --case JSON-like)
  set(BENCH_FLAGS_encryption --records 5000)
  set(BENCH_FLAGS_links --records 5000)
  set(BENCH_FLAGS_get --records 20000)
  set(BENCH_FLAGS_expiry --records 20000)
  set(BENCH_FLAGS_feed --records 20000)
  set(BENCH_FLAGS_engines --engines 3 --rest 0.5)
  set(BENCH_FLAGS_values --case "1 MB")
  set(BENCH_FLAGS_regions --in-flight 200)
  set(BENCH_FLAGS_servers --alone --keys 20 --seconds 0.02 --minutes 0.005)
  set(BENCH_FLAGS_collections --alone --seconds 0.02 --elements 200 --jobs 2000)
  foreach(bench ${BENCHES})
    get_filename_component(name ${bench} NAME_WE)
    string(REPLACE "bench_" "" name ${name})
    add_test(NAME bench.${name} COMMAND ${PROJECT_SOURCE_DIR}/tests/bench_test.sh ${PROJECT_SOURCE_DIR} ${PROJECT_BINARY_DIR} ${name}
      ${BENCH_FLAGS_${name}})
    set_tests_properties(bench.${name} PROPERTIES TIMEOUT 300 LABELS script)
  endforeach()
  add_test(NAME bench.report COMMAND ${PROJECT_SOURCE_DIR}/tests/bench_test.sh ${PROJECT_SOURCE_DIR} ${PROJECT_BINARY_DIR})
  add_test(NAME bench.against WORKING_DIRECTORY ${PROJECT_BINARY_DIR} COMMAND bash -o pipefail -c
    "\"$0\" --bin . . 2 bench_commit --case 'OS, 1 thread' --seconds 0.05 | grep -E '^OS, 1 thread: [0-9.]+x .* commits/s, 2 pairs'"
    ${PROJECT_SOURCE_DIR}/bench/against.py)
  add_test(NAME bench.large_data WORKING_DIRECTORY ${PROJECT_BINARY_DIR} COMMAND bash -o pipefail -c
    "\"$0\" --bin . 0.01 | grep -E '^[|] Promotion [|] [0-9.]+ s, [0-9]+ MiB'" ${PROJECT_SOURCE_DIR}/bench/large_data.py)
  set_tests_properties(bench.report bench.against bench.large_data PROPERTIES TIMEOUT 300 LABELS script)
endif()

# The longest first: else one of them is alone at the end. Seconds where it takes most, about; what is shorter than 40 is not named.
set(COSTS faults.engine_replica_calls_test 146 faults.engine_calls_test 140 integration.server_promises_test 102 contract.engine_store_iter_test 100
  unit.resp_server_test 94 faults.replication_memory_test 92 integration.cli_tools_test 74
  integration.replication_slow_test 74 contract.engine_store_test 60 unit.resp_commands_test 50
  unit.resp_limits_test 94 integration.server_exit_test 74
  unit.resp_large_test 103 unit.resp_threads_test 45 unit.engine_trim_test 45 unit.engine_answers_test 40
  integration.replication_full_disk_test 70 unit.engine_merge_test 40 bench.overload 40)
while(COSTS)
  list(POP_FRONT COSTS name cost)
  if(TEST ${name})
    set_tests_properties(${name} PROPERTIES COST ${cost})
  endif()
endwhile()
# Several processes each, that mostly wait, and seconds that they are held to: two at a time, one of each row.
set(crash_first failover_kill failover_switchover failover_few failover_stay failover_keep failover_hang)
set(crash_second kill9 failover_partition histories powercut kill9_encrypted powercut_encrypted)
foreach(row first second)
  foreach(name ${crash_${row}})
    if(TEST crash.${name})
      set_tests_properties(crash.${name} PROPERTIES RESOURCE_LOCK daemons_${row} COST 160)
    endif()
  endforeach()
endforeach()

# Tests compile the examples as a user does. This target only gives clang-tidy their compile commands.
file(GLOB example_sources ${PROJECT_SOURCE_DIR}/docs/examples/*.c)
add_library(dw_examples OBJECT EXCLUDE_FROM_ALL ${example_sources})
target_include_directories(dw_examples PRIVATE ${PROJECT_SOURCE_DIR}/engine/include)
