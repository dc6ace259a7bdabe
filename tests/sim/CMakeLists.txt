# The simulator: the production objects of wal, engine and replication, with tests/sim in the place of libuv's transport.
file(GLOB_RECURSE SIM_SOURCES CONFIGURE_DEPENDS *.c)
add_library(dw_sim_objects OBJECT ${SIM_SOURCES})
target_link_libraries(dw_sim_objects PRIVATE dw_flags)
set(sim_objects $<TARGET_OBJECTS:dw_sim_objects> $<TARGET_OBJECTS:dw_wal> $<TARGET_OBJECTS:dw_engine>
  $<FILTER:$<TARGET_OBJECTS:dw_replication>,EXCLUDE,net/transport|net/listener|s3/bucket_s3|replication/failover/[^m]>)
add_executable(dw_sim ${sim_objects})
set_target_properties(dw_sim PROPERTIES LINKER_LANGUAGE C)
target_link_libraries(dw_sim PRIVATE dw_flags ${DW_LIBS})
if(DW_SANITIZE)
  target_link_libraries(dw_sim PRIVATE dw_sanitizer_speed)
endif()

# CI's share; bigger runs: ./dw sim --count N. In a program of one thread TSan finds no races, but wrong uses of mutexes and locks
# that are taken in both orders.
if(DW_SANITIZE STREQUAL "thread")
  set(seeds 15)
  set(member_seeds 3)
  set(region_seeds 3)
  set(collection_seeds 2)
  set(link_seeds 2)
  set(replays 0)
elseif(DW_COVERAGE) # what more of them run is a matter of order, not of lines
  set(seeds 120)
  set(member_seeds 30)
  set(region_seeds 20)
  set(collection_seeds 6)
  set(link_seeds 20)
  set(replays 5)
elseif(DW_SANITIZE)
  set(seeds 300)
  set(member_seeds 30)
  set(region_seeds 20)
  set(collection_seeds 6)
  set(link_seeds 20)
  set(replays 20)
else()
  set(seeds 2500)
  set(member_seeds 250)
  set(region_seeds 200)
  set(collection_seeds 40)
  set(link_seeds 300)
  set(replays 100)
endif()
add_test(NAME sim.seeds COMMAND nice $<TARGET_FILE:dw_sim> --count ${seeds})
set_tests_properties(sim.seeds PROPERTIES TIMEOUT 3600 LABELS sim COST 90)
# The seeds from 10000000 on change the members of the cluster.
add_test(NAME sim.members COMMAND nice $<TARGET_FILE:dw_sim> --count ${member_seeds} --seed 10000001)
# The seeds from 30000000 on do that too, and lose whole regions. So they replace some of the seeds above.
add_test(NAME sim.regions COMMAND nice $<TARGET_FILE:dw_sim> --count ${region_seeds} --seed 30000001)
# The seeds from 50000000 on also change hashes, lists and sorted sets.
add_test(NAME sim.collections COMMAND nice $<TARGET_FILE:dw_sim> --count ${collection_seeds} --seed 50000001)
# The seeds from 60000000 on have a reader of the change feed.
add_test(NAME sim.feed COMMAND nice $<TARGET_FILE:dw_sim> --count ${collection_seeds} --seed 60000001)
# The seeds from 70000000 on run three linked clusters.
add_test(NAME sim.links COMMAND nice $<TARGET_FILE:dw_sim> --count ${link_seeds} --seed 70000001)
# The seeds from 80000000 on move money between three clusters with two-phase commit.
add_test(NAME sim.two_phase COMMAND nice $<TARGET_FILE:dw_sim> --count ${link_seeds} --seed 80000001 --twice)
# The seeds from 120000000 on do so while clusters lose history or a site.
add_test(NAME sim.disasters COMMAND nice $<TARGET_FILE:dw_sim> --count ${link_seeds} --seed 120000001)
set_tests_properties(sim.disasters PROPERTIES TIMEOUT 3600 LABELS sim)
set_tests_properties(sim.members sim.regions sim.collections sim.feed sim.links sim.two_phase PROPERTIES TIMEOUT 3600 LABELS sim COST 30)
# The seeds from 110000000 on have voters that cannot be promoted, from which a candidate must fetch commits.
add_test(NAME sim.fetch COMMAND nice $<TARGET_FILE:dw_sim> --count ${collection_seeds} --seed 110000001)
set_tests_properties(sim.fetch PROPERTIES TIMEOUT 3600 LABELS sim COST 30)
if(replays)
  add_test(NAME sim.replay COMMAND nice $<TARGET_FILE:dw_sim> --count ${replays} --seed 5001 --twice)
  math(EXPR member_replays "(${replays} + 4) / 8")
  add_test(NAME sim.members_replay COMMAND nice $<TARGET_FILE:dw_sim> --count ${member_replays} --seed 10005001 --twice)
  add_test(NAME sim.regions_replay COMMAND nice $<TARGET_FILE:dw_sim> --count ${member_replays} --seed 30005001 --twice)
  add_test(NAME sim.links_replay COMMAND nice $<TARGET_FILE:dw_sim> --count ${member_replays} --seed 70005001 --twice)
  set_tests_properties(sim.replay sim.members_replay sim.regions_replay sim.links_replay PROPERTIES TIMEOUT 3600 LABELS sim COST 40)
endif()

# The mutants need the objects, not the flags of a sanitizer.
if(NOT DW_SANITIZE AND NOT DW_COVERAGE)
  file(GENERATE OUTPUT ${CMAKE_CURRENT_BINARY_DIR}/mutants.env CONTENT
"CC='${CMAKE_C_COMPILER}'
FLAGS='${DW_LINKER} ${CMAKE_C_FLAGS} -O0 -D_GNU_SOURCE -fno-strict-aliasing -fvisibility=hidden'
SOURCE='${PROJECT_SOURCE_DIR}'
PATCHES='${PROJECT_SOURCE_DIR}/tests/mutants/sim'
OBJECTS='$<JOIN:${sim_objects}, >'
LIBS='${ROCKSDB_LIB} $<JOIN:${ZSTD_LINK_LIBRARIES};${XXHASH_LINK_LIBRARIES};${UV_LINK_LIBRARIES}, > -lstdc++ -lpthread -lm'
")
  add_test(NAME sim.mutants COMMAND nice ${PROJECT_SOURCE_DIR}/tests/mutants/run.py ${CMAKE_CURRENT_BINARY_DIR}/mutants.env)
  set_tests_properties(sim.mutants PROPERTIES TIMEOUT 1800 LABELS sim COST 80)
endif()
