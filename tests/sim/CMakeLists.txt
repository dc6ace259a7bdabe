# The simulator: the production objects of wal, engine and replication, with tests/sim in the place of libuv's transport.
file(GLOB_RECURSE SIM_SOURCES CONFIGURE_DEPENDS *.c)
add_library(dw_sim_objects OBJECT ${SIM_SOURCES})
target_link_libraries(dw_sim_objects PRIVATE dw_flags)
set(sim_objects $<TARGET_OBJECTS:dw_sim_objects> $<TARGET_OBJECTS:dw_wal> $<TARGET_OBJECTS:dw_engine>
  $<FILTER:$<TARGET_OBJECTS:dw_replication>,EXCLUDE,net/transport|net/listener|s3/bucket_s3|replication/failover/[^m]>)
add_executable(dw_sim ${sim_objects})
set_target_properties(dw_sim PROPERTIES LINKER_LANGUAGE C)
set(sim_wraps -Wl,--wrap=request_wait,--wrap=pipeline_wait_moved,--wrap=thread_pool_schedule_at,--wrap=thread_pool_schedule) # for sim_task.c and sim_workers.c
target_link_libraries(dw_sim PRIVATE dw_flags ${DW_LIBS} ${sim_wraps})
if(TARGET dw_sanitizer_hooks)
  target_link_libraries(dw_sim PRIVATE dw_sanitizer_hooks)
endif()

# CI's share; bigger runs: ./dw sim --count N. In a program of one thread TSan finds no races, but wrong uses of mutexes and locks
# that are taken in both orders.
if(DW_SANITIZE STREQUAL "thread")
  set(seeds 15)
  set(member_seeds 3)
  set(region_seeds 3)
  set(collection_seeds 2)
  set(link_seeds 2)
  set(erasure_seeds 2)
  set(replays 0)
elseif(DW_COVERAGE) # what more of them run is a matter of order, not of lines
  set(seeds 120)
  set(member_seeds 30)
  set(region_seeds 20)
  set(collection_seeds 6)
  set(link_seeds 20)
  set(erasure_seeds 6)
  set(replays 5)
elseif(DW_SANITIZE)
  set(seeds 300)
  set(member_seeds 30)
  set(region_seeds 20)
  set(collection_seeds 6)
  set(link_seeds 20)
  set(erasure_seeds 6)
  set(replays 20)
else()
  set(seeds 2500)
  set(member_seeds 250)
  set(region_seeds 200)
  set(collection_seeds 40)
  set(link_seeds 300)
  set(erasure_seeds 40)
  set(replays 100)
endif()
function(dw_sim_test name first_seed count)
  add_test(NAME sim.${name} COMMAND dw_sim --count ${count} --seed ${first_seed} ${ARGN})
  set_tests_properties(sim.${name} PROPERTIES TIMEOUT 900 LABELS computes COST 30)
  if(NOT --twice IN_LIST ARGN) # these tests check the determinism, so they must not rely on it
    set_property(TEST sim.${name} APPEND PROPERTY LABELS deterministic)
  endif()
endfunction()
dw_sim_test(seeds 1 ${seeds})
set_tests_properties(sim.seeds PROPERTIES COST 300)
# The seeds from 10000000 on change the members of the cluster.
dw_sim_test(members 10000001 ${member_seeds})
# The seeds from 30000000 on do that too, and lose whole regions. So they replace some of the seeds above.
dw_sim_test(regions 30000001 ${region_seeds})
# The seeds from 50000000 on also change hashes, lists and sorted sets.
dw_sim_test(collections 50000001 ${collection_seeds})
# The seeds from 60000000 on have a reader of the change feed.
dw_sim_test(feed 60000001 ${collection_seeds})
# In the second half of those two ranges, many of the changes are long writes.
dw_sim_test(long_writes 55000001 ${collection_seeds})
dw_sim_test(long_writes_feed 65000001 ${collection_seeds})
# The seeds from 70000000 on run three linked clusters.
dw_sim_test(links 70000001 ${link_seeds})
math(EXPR rule_seeds "(${link_seeds} + 3) / 4")
dw_sim_test(links_rule_changes 75000001 ${rule_seeds})
# The seeds from 140000000 on use all types. From 145000000 on, clusters are also rebuilt, copied and unlinked.
math(EXPR type_seeds "(${link_seeds} + 5) / 6")
dw_sim_test(links_types 140000001 ${type_seeds})
dw_sim_test(links_lives 145000001 ${rule_seeds})
# From 149000000 on, clients also repeat increments with their tokens.
dw_sim_test(links_retries 149000001 ${type_seeds})
# A twin's link is removed before a key expires. A rebuilt cluster adds to a set whose TTL another one has dropped.
dw_sim_test(links_twin_without_link 149001220 1)
dw_sim_test(links_dropped_ttl 149002149 1)
# A restore undoes an unlinking that the other clusters have heard of.
dw_sim_test(links_restored_link 149003552 1)
# In these two, one cluster keeps a tombstone that the others have dropped.
dw_sim_test(links_preferred_tombstone 70000994 1)
dw_sim_test(links_resolved_tombstone 70004033 1)
# The seeds from 80000000 on move money between three clusters with two-phase commit.
dw_sim_test(two_phase 80000001 ${link_seeds} --twice)
# The seeds from 120000000 on do so while clusters lose history or a site.
dw_sim_test(disasters 120000001 ${link_seeds})
# The seeds from 110000000 on have voters that cannot be promoted, from which a candidate must fetch commits.
dw_sim_test(fetch 110000001 ${collection_seeds})
# The seeds from 130000000 on erase keys.
dw_sim_test(erasure 130000201 ${erasure_seeds})
# The seeds from 150000000 on move slots between three shards. From 155000000 on, shards are also restored.
math(EXPR shard_seeds "(${link_seeds} + 14) / 15")
dw_sim_test(shards 150000001 ${shard_seeds})
dw_sim_test(shards_restores 155000001 ${shard_seeds})
if(replays)
  dw_sim_test(shards_replay 155005001 1 --twice)
  dw_sim_test(replay 5001 ${replays} --twice)
  math(EXPR member_replays "(${replays} + 4) / 8")
  dw_sim_test(members_replay 10005001 ${member_replays} --twice)
  dw_sim_test(regions_replay 30005001 ${member_replays} --twice)
  dw_sim_test(erasure_replay 130005001 3 --twice)
  dw_sim_test(links_replay 70005001 ${member_replays} --twice)
  dw_sim_test(links_lives_replay 145005001 3 --twice)
endif()

# The mutants need the objects, not the flags of a sanitizer.
if(NOT DW_SANITIZE AND NOT DW_COVERAGE)
  file(GENERATE OUTPUT ${CMAKE_CURRENT_BINARY_DIR}/mutants.env CONTENT
"CC='${CMAKE_C_COMPILER}'
FLAGS='${DW_LINKER} ${CMAKE_C_FLAGS} -O0 -D_GNU_SOURCE -fno-strict-aliasing -fvisibility=hidden'
SOURCE='${PROJECT_SOURCE_DIR}'
PATCHES='${PROJECT_SOURCE_DIR}/tests/mutants/sim'
OBJECTS='$<JOIN:${sim_objects}, >'
LIBS='${ROCKSDB_LIB} $<JOIN:${ZSTD_LINK_LIBRARIES};${XXHASH_LINK_LIBRARIES};${UV_LINK_LIBRARIES}, > -lstdc++ -lpthread -lm ${sim_wraps}'
")
  add_test(NAME sim.mutants COMMAND ${DW_PYTHON} -B ${PROJECT_SOURCE_DIR}/tests/mutants/run.py ${CMAKE_CURRENT_BINARY_DIR}/mutants.env)
  set_tests_properties(sim.mutants PROPERTIES TIMEOUT 1800 LABELS "script;computes" COST 200)
endif()
