# dabbawal: an embeddable log-shipping storage engine.
#
# One library per layer, so that the linker and the include paths keep the arrows pointing one way:
#   programs (replication/cli, server, router) -> replication -> engine -> wal -> (os, zstd, xxHash)
# Users link one libdabbawal (static or shared) made of the first three layers' objects, or libdabbawal-server, which adds the ports.
cmake_minimum_required(VERSION 4.4)
project(dabbawal VERSION 0.2.0 LANGUAGES C CXX) # CXX: three files in engine/store/rocksdb/

# These apply to dabbawal's own sources. The public headers also work with C99 and C++17.
foreach(language C CXX)
  set(compiler ${CMAKE_${language}_COMPILER_ID})
  set(version ${CMAKE_${language}_COMPILER_VERSION})
  if((compiler STREQUAL "GNU" AND version VERSION_LESS 16) OR (compiler STREQUAL "Clang" AND version VERSION_LESS 22))
    message(FATAL_ERROR "dabbawal needs GCC 16, Clang 22 or newer, but ${CMAKE_${language}_COMPILER} has version ${version}")
  endif()
  set(CMAKE_${language}_STANDARD 23)
  set(CMAKE_${language}_STANDARD_REQUIRED ON)
  set(CMAKE_${language}_EXTENSIONS OFF)
endforeach()
set(CMAKE_CXX_SCAN_FOR_MODULES OFF) # there are none, and ccache cannot keep the files that are scanned
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
if(NOT CMAKE_CXX_COMPILER_LAUNCHER) # so that ccache also keeps the C++ files, which are slow to compile
  set(CMAKE_CXX_COMPILER_LAUNCHER ${CMAKE_C_COMPILER_LAUNCHER})
endif()
if(NOT CMAKE_BUILD_TYPE)
  set(CMAKE_BUILD_TYPE RelWithDebInfo)
endif()
set(CMAKE_C_FLAGS_RELWITHDEBINFO "-O2 -g") # without NDEBUG: assertions state invariants, keep them

set(DW_SANITIZE "" CACHE STRING "'', 'address' (with undefined) or 'thread'")
set(DW_PACKAGE_VERSION "" CACHE STRING "of the package that the programs are built for; shown by --version and in the status")
set(DW_COMMIT "" CACHE STRING "the commit that --version prints; empty: ask git")
option(DW_COVERAGE "gcov instrumentation" OFF)
option(DW_FUZZ "build libFuzzer targets (clang)" OFF)
option(DW_WERROR "warnings are errors" OFF)
# Part of another project (add_subdirectory, FetchContent) it is the library alone, unless that project asks for more.
string(COMPARE EQUAL "${CMAKE_SOURCE_DIR}" "${PROJECT_SOURCE_DIR}" DW_TOP)
option(DW_PROGRAMS "build the daemons, the command and libdabbawal-server, if what they need is there" ${DW_TOP})
option(DW_LUA "the daemons run Lua scripts, if what that needs is there" ON)
option(DW_TESTS "build tests" ${DW_TOP})
option(DW_UNITS "of the tests, build those that the sanitized builds have, too" ON)
option(DW_BENCHES "build benches" ${DW_TOP})
option(DW_INSTALL "install what is built" ${DW_TOP})

include(GNUInstallDirs)
include(CMakePackageConfigHelpers)
find_package(PkgConfig REQUIRED)
find_package(Threads REQUIRED)
pkg_check_modules(ZSTD REQUIRED IMPORTED_TARGET libzstd)
pkg_check_modules(XXHASH REQUIRED IMPORTED_TARGET libxxhash)
pkg_check_modules(UV REQUIRED IMPORTED_TARGET libuv)
pkg_check_modules(OPENSSL REQUIRED IMPORTED_TARGET openssl>=3) # the library takes the headers alone: wal/base/process/dynlib.h
pkg_check_modules(CJSON IMPORTED_TARGET libcjson) # of these two as well
pkg_check_modules(CURL IMPORTED_TARGET libcurl>=7.87)
if(DW_PROGRAMS)
  pkg_check_modules(MHD IMPORTED_TARGET libmicrohttpd)
  pkg_check_modules(UNPACK IMPORTED_TARGET zlib liblzma liblzf)
  if(NOT (MHD_FOUND AND CJSON_FOUND AND CURL_FOUND AND UNPACK_FOUND))
    message(WARNING "The library is built alone: the daemons, the command and libdabbawal-server need libmicrohttpd, libcjson, libcurl, zlib, liblzma and liblzf")
    set(DW_PROGRAMS OFF)
  endif()
endif()
find_library(ROCKSDB_LIB rocksdb REQUIRED)
find_path(ROCKSDB_INCLUDE rocksdb/c.h REQUIRED)
file(STRINGS ${ROCKSDB_INCLUDE}/rocksdb/version.h DW_ROCKSDB_VERSION REGEX "^#define ROCKSDB_(MAJOR|MINOR|PATCH) ")
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${ROCKSDB_INCLUDE}/rocksdb/version.h)
string(REGEX MATCHALL "[0-9]+" DW_ROCKSDB_VERSION "${DW_ROCKSDB_VERSION}")
list(JOIN DW_ROCKSDB_VERSION . DW_ROCKSDB_VERSION)
if(DW_ROCKSDB_VERSION VERSION_LESS 7.8)
  message(FATAL_ERROR "dabbawal needs RocksDB 7.8 or newer, but ${ROCKSDB_INCLUDE} has ${DW_ROCKSDB_VERSION}")
endif()
include(CheckIncludeFile)
check_include_file(expat.h DW_HAVE_EXPAT)
if(NOT DW_HAVE_EXPAT)
  message(WARNING "expat.h was not found: s3:// archives will return an error. Install the expat headers to use them.")
endif()
include(CheckSymbolExists)
check_symbol_exists(__GLIBC__ stdlib.h DW_HAVE_GLIBC)
if(NOT DW_HAVE_GLIBC)
  message(FATAL_ERROR "dabbawal needs Linux with glibc; musl and other C libraries lack functions that it uses")
endif()

add_library(dw_flags INTERFACE)
target_compile_definitions(dw_flags INTERFACE _GNU_SOURCE)
target_compile_options(dw_flags INTERFACE -Wall -Wextra -Wconversion -Wshadow $<$<COMPILE_LANGUAGE:C>:-Wstrict-prototypes>
  $<$<BOOL:${DW_WERROR}>:-Werror> -fno-strict-aliasing -fvisibility=hidden)
target_include_directories(dw_flags INTERFACE $<BUILD_INTERFACE:${PROJECT_SOURCE_DIR}>
  $<BUILD_INTERFACE:${PROJECT_SOURCE_DIR}/engine/include>)
target_compile_options(dw_flags INTERFACE $<$<CONFIG:Release,MinSizeRel>:-UNDEBUG>) # these build types keep the assertions too
if(DW_SANITIZE) # a third less to compile in each CI run; of lengths -O1 knows too little to warn rightly
  target_compile_options(dw_flags INTERFACE -O1 -g1 -Wno-restrict -Wno-format-truncation)
  # The tests call internal functions in shared libraries: tests/CMakeLists.txt.
  target_compile_options(dw_flags INTERFACE $<$<COMPILE_LANGUAGE:C>:-fvisibility=default -fno-semantic-interposition>)
  target_compile_definitions(dw_flags INTERFACE $<$<COMPILE_LANGUAGE:CXX>:DW_EXPORT_FOR_TESTS>)
endif()
if(DW_SANITIZE STREQUAL "address")
  target_compile_options(dw_flags INTERFACE -fsanitize=address,undefined -fno-sanitize-recover=undefined -fno-omit-frame-pointer)
  target_link_options(dw_flags INTERFACE -fsanitize=address,undefined)
elseif(DW_SANITIZE STREQUAL "thread")
  target_compile_options(dw_flags INTERFACE -fsanitize=thread -fno-omit-frame-pointer)
  target_link_options(dw_flags INTERFACE -fsanitize=thread)
endif()
if(DW_FUZZ) # libFuzzer's counters everywhere, its main in the targets only (fuzz/CMakeLists.txt)
  target_compile_options(dw_flags INTERFACE -fsanitize=fuzzer-no-link,address,undefined -fno-sanitize-recover=undefined
    -fno-omit-frame-pointer)
  target_link_options(dw_flags INTERFACE -fsanitize=address,undefined)
endif()
if(DW_COVERAGE)
  target_compile_options(dw_flags INTERFACE --coverage -fprofile-update=atomic -O0)
  target_link_options(dw_flags INTERFACE --coverage)
endif()

# ---- layers ---------------------------------------------------------------------------------
file(GLOB_RECURSE WAL_SOURCES CONFIGURE_DEPENDS wal/*.c)
file(GLOB_RECURSE ENGINE_SOURCES CONFIGURE_DEPENDS engine/*.c engine/*.cc)
file(GLOB_RECURSE REPLICATION_SOURCES CONFIGURE_DEPENDS RELATIVE ${PROJECT_SOURCE_DIR} replication/*.c)
list(FILTER REPLICATION_SOURCES EXCLUDE REGEX "^replication/python/") # pip builds it
if(CJSON_FOUND AND CURL_FOUND)
  list(FILTER REPLICATION_SOURCES EXCLUDE REGEX "^replication/failover/etcd_stub\\.c")
  set_source_files_properties(replication/failover/etcd.c replication/failover/etcd_json.c replication/failover/json_library.c
    replication/failover/keys.c replication/net/curl_library.c PROPERTIES INCLUDE_DIRECTORIES "${CURL_INCLUDE_DIRS};${CJSON_INCLUDE_DIRS}")
else()
  message(WARNING "libcurl (7.87 or newer) or libcjson was not found: dw_open_coordinated will return an error. Install their headers to use it.")
  list(FILTER REPLICATION_SOURCES EXCLUDE REGEX "^replication/failover/(etcd|etcd_json|json_library|keys)\\.c")
endif()
set(PROGRAM_SOURCES ${REPLICATION_SOURCES})
list(FILTER PROGRAM_SOURCES INCLUDE REGEX "^replication/((server|cli|manual|router)/|failover/(status|connect/password_prompt)\\.c|util/json\\.c)")
list(REMOVE_ITEM REPLICATION_SOURCES ${PROGRAM_SOURCES})
list(FILTER PROGRAM_SOURCES EXCLUDE REGEX "^replication/(manual/|server/main_|server/resp/lua/|(cli|router)/main\\.)") # added further down

function(dw_layer name)
  add_library(${name} OBJECT ${ARGN})
  set_target_properties(${name} PROPERTIES POSITION_INDEPENDENT_CODE ON)
  target_link_libraries(${name} PRIVATE dw_flags)
  target_compile_definitions(${name} PRIVATE DW_BUILDS_LIBRARY)
endfunction()

set(DW_LIBS PkgConfig::ZSTD PkgConfig::XXHASH PkgConfig::UV Threads::Threads ${ROCKSDB_LIB} stdc++ m)
set(DW_LAYERS)
if(WAL_SOURCES)
  dw_layer(dw_wal ${WAL_SOURCES})
  target_link_libraries(dw_wal PRIVATE PkgConfig::ZSTD PkgConfig::XXHASH)
  target_include_directories(dw_wal PRIVATE ${OPENSSL_INCLUDE_DIRS})
  list(APPEND DW_LAYERS dw_wal)
endif()
if(ENGINE_SOURCES)
  dw_layer(dw_engine ${ENGINE_SOURCES})
  target_include_directories(dw_engine SYSTEM PRIVATE ${ROCKSDB_INCLUDE})
  # RocksDB may be built without RTTI, and its C++ headers are not clean under our warnings.
  set_source_files_properties(engine/store/rocksdb/encrypted_file_system.cc engine/store/rocksdb/store_env.cc
    engine/store/rocksdb/lazy_statics.cc PROPERTIES
    COMPILE_OPTIONS "-fno-rtti;-fno-sanitize=vptr")
  list(APPEND DW_LAYERS dw_engine)
endif()
if(REPLICATION_SOURCES)
  dw_layer(dw_replication ${REPLICATION_SOURCES})
  target_link_libraries(dw_replication PRIVATE PkgConfig::UV)
  target_include_directories(dw_replication PRIVATE ${OPENSSL_INCLUDE_DIRS})
  list(APPEND DW_LAYERS dw_replication)
endif()

# Tests link these; each holds its layer and those below it.
set(below)
foreach(layer ${DW_LAYERS})
  list(APPEND below $<TARGET_OBJECTS:${layer}>)
  add_library(${layer}_all STATIC ${below})
  set_target_properties(${layer}_all PROPERTIES LINKER_LANGUAGE C)
  target_link_libraries(${layer}_all PUBLIC ${DW_LIBS} PRIVATE dw_flags)
endforeach()

# ---- the library users link -------------------------------------------------------------------
if(TARGET dw_replication)
  # The archive holds one object in which only dw_* is global, as in the shared library: a program may have a buf_free() of
  # its own. What -fvisibility=hidden hides the linker still sees in an archive; objcopy makes it local.
  set(whole ${CMAKE_CURRENT_BINARY_DIR}/dabbawal.o)
  set(merge ${CMAKE_C_COMPILER} -r -nostdlib)
  if(CMAKE_C_COMPILER_ID STREQUAL "GNU" AND CMAKE_C_FLAGS MATCHES "-flto")
    list(APPEND merge -flinker-output=nolto-rel) # machine code: in what is left to the next link all names stay global
  endif()
  add_custom_command(OUTPUT ${whole} COMMAND ${merge} -o ${whole} ${below} COMMAND ${CMAKE_OBJCOPY} --localize-hidden
    --weaken-symbol=__cxa_begin_catch --weaken-symbol=__cxa_end_catch --weaken-symbol=__gxx_personality_v0 ${whole} # RocksDB brings them along
    DEPENDS ${DW_LAYERS} ${below} COMMAND_EXPAND_LISTS VERBATIM)
  set_source_files_properties(${whole} PROPERTIES EXTERNAL_OBJECT ON GENERATED ON)

  file(GLOB PUBLIC_HEADERS CONFIGURE_DEPENDS engine/include/*.h engine/include/*.hpp)
  foreach(header ${PUBLIC_HEADERS}) # alone: users do not see the headers beside them
    get_filename_component(name ${header} NAME)
    configure_file(${header} include/${name} COPYONLY)
  endforeach()
  add_library(dabbawal_static STATIC ${whole})
  add_library(dabbawal_shared SHARED ${below})
  foreach(kind static shared)
    set_target_properties(dabbawal_${kind} PROPERTIES OUTPUT_NAME dabbawal LINKER_LANGUAGE C
      VERSION ${PROJECT_VERSION} SOVERSION ${PROJECT_VERSION_MAJOR})
    target_include_directories(dabbawal_${kind} INTERFACE ${CMAKE_CURRENT_BINARY_DIR}/include)
    target_link_libraries(dabbawal_${kind} PRIVATE ${DW_LIBS} dw_flags)
  endforeach()
  # Threads that have called it tell it when they end, and RocksDB below can't be unloaded either.
  target_link_options(dabbawal_shared PRIVATE LINKER:-z,nodelete)
  target_link_options(dabbawal_shared PRIVATE LINKER:--version-script=${PROJECT_SOURCE_DIR}/engine/cmake/exports.map)
  # The names that find_package gives.
  add_library(dabbawal::dabbawal ALIAS dabbawal_shared)
  add_library(dabbawal::dabbawal_static ALIAS dabbawal_static)
endif()

if(TARGET dw_replication AND DW_INSTALL)
  # What a static link needs besides, for pkg-config --static; a shared one needs -ldabbawal alone.
  set(DW_PC_PRIVATE "-lrocksdb -lstdc++ -lm -lpthread")
  file(RELATIVE_PATH DW_PC_PREFIX /p/${CMAKE_INSTALL_LIBDIR}/pkgconfig /p) # so that an installed tree can be moved
  set(DW_PC_INCLUDEDIR "\${prefix}")
  cmake_path(APPEND DW_PC_INCLUDEDIR ${CMAKE_INSTALL_INCLUDEDIR}) # an absolute directory replaces the prefix
  configure_file(engine/cmake/dabbawal.pc.in dabbawal.pc @ONLY)
  configure_file(engine/cmake/dabbawalConfig.cmake.in dabbawalConfig.cmake @ONLY)
  write_basic_package_version_file(dabbawalConfigVersion.cmake COMPATIBILITY SameMajorVersion)
  install(TARGETS dabbawal_static dabbawal_shared ARCHIVE DESTINATION ${CMAKE_INSTALL_LIBDIR}
    LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR})
  install(FILES ${PUBLIC_HEADERS} DESTINATION ${CMAKE_INSTALL_INCLUDEDIR})
  install(FILES ${CMAKE_CURRENT_BINARY_DIR}/dabbawal.pc DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig)
  install(FILES ${CMAKE_CURRENT_BINARY_DIR}/dabbawalConfig.cmake ${CMAKE_CURRENT_BINARY_DIR}/dabbawalConfigVersion.cmake
    DESTINATION ${CMAKE_INSTALL_LIBDIR}/cmake/dabbawal)
endif()

# ---- binaries ---------------------------------------------------------------------------------
if(TARGET dw_replication AND DW_PROGRAMS)
  add_library(dw_programs STATIC ${PROGRAM_SOURCES})
  set_target_properties(dw_programs PROPERTIES POSITION_INDEPENDENT_CODE ON) # libdabbawal-server takes what it needs from it
  target_link_libraries(dw_programs PRIVATE dw_flags PUBLIC dw_replication_all PkgConfig::UV PkgConfig::MHD PkgConfig::CJSON
    PkgConfig::CURL PkgConfig::OPENSSL PkgConfig::UNPACK PkgConfig::ZSTD)
  find_library(CSV_LIBRARY csv) # it has no pkg-config file
  find_path(CSV_INCLUDE csv.h)
  if(CSV_LIBRARY AND CSV_INCLUDE)
    target_link_libraries(dw_programs PUBLIC ${CSV_LIBRARY})
    set_source_files_properties(replication/cli/load/records/csv_rows.c PROPERTIES
      COMPILE_DEFINITIONS DW_HAVE_LIBCSV INCLUDE_DIRECTORIES ${CSV_INCLUDE})
  else()
    message(WARNING "libcsv was not found: dabbawal load will return an error for CSV files. Install libcsv to load them.")
  endif()
  find_library(ICONV_LIBRARY iconv) # part of glibc, but conda's <iconv.h> belongs to a separate library
  if(ICONV_LIBRARY)
    target_link_libraries(dw_programs PUBLIC ${ICONV_LIBRARY})
  endif()
  set_source_files_properties(replication/server/process/build_info.c PROPERTIES
    COMPILE_DEFINITIONS "DW_PACKAGE_VERSION=\"${DW_PACKAGE_VERSION}\";DW_ROCKSDB_VERSION=\"${DW_ROCKSDB_VERSION}\"")
  set(commit_source ${CMAKE_CURRENT_BINARY_DIR}/build_commit.c)
  add_custom_target(dw_commit BYPRODUCTS ${commit_source} COMMAND ${CMAKE_COMMAND} -DSOURCE=${PROJECT_SOURCE_DIR} -DCOMMIT=${DW_COMMIT}
    -DOUT=${commit_source} -P ${PROJECT_SOURCE_DIR}/replication/server/process/build_commit.cmake COMMENT "Reading the commit" VERBATIM)
  include(replication/server/resp/lua/lua.cmake)
  include(replication/server/http/status_page.cmake)
  include(replication/server/server_library.cmake)
  foreach(pair server/main_follower=dabbawal-follower server/main_primary=dabbawal-primary cli/main=dabbawal router/main=dabbawal-router)
    string(REGEX MATCH "^[^=]+" main ${pair})
    string(REGEX REPLACE "^[^=]+=" "" exe ${pair})
    add_executable(${exe} replication/${main}.c ${commit_source})
    add_dependencies(${exe} dw_commit)
    target_link_libraries(${exe} PRIVATE dw_flags dw_programs)
    if(NOT DW_SANITIZE) # which have a `new` of their own
      target_sources(${exe} PRIVATE replication/server/process/operator_new.cc)
    endif()
    if(DW_INSTALL)
      install(TARGETS ${exe} RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR})
    endif()
  endforeach()
  include(replication/manual/manual.cmake)
endif()

# ---- benches: one program per question, over shared helpers -------------------------------------
file(GLOB BENCHES CONFIGURE_DEPENDS bench/bench_*.c)
file(GLOB BENCH_SUPPORT CONFIGURE_DEPENDS bench/support/*.c)
if(TARGET dw_replication AND DW_BENCHES AND BENCH_SUPPORT AND NOT DW_SANITIZE AND NOT DW_FUZZ)
  add_library(dw_bench_support STATIC ${BENCH_SUPPORT} tests/support/ports.c
    replication/server/resp/protocol/codec.c replication/server/resp/protocol/reply.c)
  target_include_directories(dw_bench_support PUBLIC ${ROCKSDB_INCLUDE})
  target_link_libraries(dw_bench_support PRIVATE dw_flags PUBLIC dw_replication_all)
  pkg_check_modules(LMDB IMPORTED_TARGET lmdb) # a peer of the benches, nothing else
  if(LMDB_FOUND)
    target_compile_definitions(dw_bench_support PRIVATE BENCH_LMDB)
    target_link_libraries(dw_bench_support PRIVATE PkgConfig::LMDB)
  endif()
  foreach(bench ${BENCHES})
    get_filename_component(name ${bench} NAME_WE)
    add_executable(${name} ${bench})
    target_link_libraries(${name} PRIVATE dw_flags dw_bench_support)
  endforeach()
  target_compile_definitions(bench_regions PRIVATE DW_SOURCE_DIR="${PROJECT_SOURCE_DIR}")
  target_compile_definitions(bench_links PRIVATE DW_SOURCE_DIR="${PROJECT_SOURCE_DIR}")
  add_library(bench_slow_disk MODULE bench/preload/slow_disk.c)
  target_link_libraries(bench_slow_disk PRIVATE dw_flags)
  add_dependencies(bench_servers bench_slow_disk)
  add_library(bench_mutex_time MODULE bench/preload/mutex_time.c)
  target_link_libraries(bench_mutex_time PRIVATE dw_flags ${CMAKE_DL_LIBS})
endif()

# What is linked from here on is linked for tests: 150 programs, a third of a cold build. gold takes a quarter of ld's time.
find_program(DW_GOLD ld.gold)
mark_as_advanced(DW_GOLD)
if(DW_GOLD AND NOT DW_FUZZ)
  set(DW_LINKER -fuse-ld=gold)
  add_link_options(${DW_LINKER})
endif()
if(DW_TESTS)
  pkg_check_modules(CHECK IMPORTED_TARGET check)
  if(NOT CHECK_FOUND)
    message(STATUS "The tests are not built: they need the Check library")
    set(DW_TESTS OFF)
  endif()
endif()
if(DW_TESTS)
  enable_testing()
  add_subdirectory(tests)
endif()
if((DW_TESTS OR DW_FUZZ) AND TARGET dw_programs AND NOT DW_SANITIZE STREQUAL "thread") # fuzz targets have one thread
  add_subdirectory(fuzz)
endif()
