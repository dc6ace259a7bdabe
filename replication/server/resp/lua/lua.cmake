# Scripts for dw_programs: Lua 5.1, cjson and bit, or vm_stub.c where they are missing or unwanted.
# They are linked statically (see below), either compiled from the source trees in DW_LUA_SOURCES or taken from the system's archives.
set(DW_LUA_SOURCES "" CACHE PATH "a directory with the unpacked sources of Lua 5.1, lua-cjson and LuaBitOp")
if(DW_LUA)
  pkg_check_modules(MD IMPORTED_TARGET libmd)
  if(DW_LUA_SOURCES)
    include(${CMAKE_CURRENT_LIST_DIR}/from_source.cmake)
  else()
    find_path(LUA_INCLUDE lua-cjson.h PATH_SUFFIXES lua5.1)
    find_library(LUA_ARCHIVE liblua5.1.a)
    find_library(LUA_CJSON_ARCHIVE liblua5.1-cjson.a)
    find_library(LUA_BIT_ARCHIVE liblua5.1-bitop.a)
  endif()
  if(NOT (LUA_INCLUDE AND LUA_ARCHIVE AND LUA_CJSON_ARCHIVE AND LUA_BIT_ARCHIVE AND MD_FOUND))
    message(WARNING "The daemons are built without Lua scripting: EVAL will return an error. Scripting needs libmd, and either "
      "-DDW_LUA_SOURCES=DIR or Debian's liblua5.1-0-dev, lua-cjson-dev and lua-bitop-dev. See docs/operations/deploy/building.md.")
    set(DW_LUA OFF)
  endif()
else()
  message(STATUS "The daemons are built without Lua scripting (DW_LUA=OFF): EVAL will return an error")
endif()
if(NOT DW_LUA)
  target_sources(dw_programs PRIVATE ${CMAKE_CURRENT_LIST_DIR}/vm_stub.c)
  return()
endif()

# Link the archives into one object, redirecting calls of these functions to bounded_NAME. limits.c explains why.
set(lua_bounded malloc realloc free strchr strcoll strtod memcmp rand srand lua_next lua_rawgeti luaL_addlstring luaS_newlstr
  stdin stdout stderr)
list(TRANSFORM lua_bounded PREPEND "-Wl,--wrap=" OUTPUT_VARIABLE lua_wraps)
list(TRANSFORM lua_bounded REPLACE ".+" "--redefine-sym=__wrap_\\0=bounded_\\0" OUTPUT_VARIABLE lua_names) # tests have __wrap_malloc
if(DW_SANITIZE STREQUAL "thread") # ThreadSanitizer intercepts only _longjmp
  list(APPEND lua_names --redefine-sym=__longjmp_chk=_longjmp)
endif()
set(lua_parts base table string math cjson bit) # so io, os, package and debug are not even linked
list(TRANSFORM lua_parts PREPEND "-Wl,--undefined=luaopen_")
set(lua_archives ${LUA_CJSON_ARCHIVE} ${LUA_BIT_ARCHIVE} ${LUA_ARCHIVE})
set(lua_object ${CMAKE_CURRENT_BINARY_DIR}/bounded_lua.o)
add_custom_command(OUTPUT ${lua_object}
  COMMAND ${CMAKE_C_COMPILER} -r -nostdlib -o ${lua_object} ${lua_parts} ${lua_wraps} ${lua_archives}
  COMMAND ${CMAKE_OBJCOPY} ${lua_names} ${lua_object}
  DEPENDS ${lua_archives} ${lua_targets} VERBATIM)
set_source_files_properties(${lua_object} PROPERTIES EXTERNAL_OBJECT ON GENERATED ON)

file(GLOB lua_sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_LIST_DIR}/*.c)
list(FILTER lua_sources EXCLUDE REGEX "/vm_stub\\.c$")
set_source_files_properties(${lua_sources} PROPERTIES COMPILE_OPTIONS "-isystem;${LUA_INCLUDE}")
target_sources(dw_programs PRIVATE ${lua_sources} ${lua_object})
target_link_libraries(dw_programs PUBLIC PkgConfig::MD)
