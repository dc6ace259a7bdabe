# libdabbawal-server: all objects of libdabbawal, and those of dw_programs that server_api.c needs. The server uses
# hundreds of the engine's internal functions, which no library exports, so it cannot be linked against libdabbawal.
add_library(dabbawal_server SHARED ${CMAKE_CURRENT_LIST_DIR}/server_api.c ${below})
set_target_properties(dabbawal_server PROPERTIES OUTPUT_NAME dabbawal-server LINKER_LANGUAGE C
  VERSION ${PROJECT_VERSION} SOVERSION ${PROJECT_VERSION_MAJOR})
target_compile_definitions(dabbawal_server PRIVATE DW_BUILDS_LIBRARY)
target_include_directories(dabbawal_server INTERFACE ${CMAKE_CURRENT_BINARY_DIR}/include)
target_link_libraries(dabbawal_server PRIVATE dw_flags dw_programs)
target_link_options(dabbawal_server PRIVATE LINKER:-z,nodelete LINKER:--as-needed
  LINKER:--version-script=${PROJECT_SOURCE_DIR}/engine/cmake/exports.map)
if(NOT DW_SANITIZE AND NOT DW_FUZZ) # their run-time libraries belong to the program
  target_link_options(dabbawal_server PRIVATE LINKER:--no-undefined)
endif()
add_library(dabbawal::server ALIAS dabbawal_server)

if(DW_INSTALL)
  configure_file(${PROJECT_SOURCE_DIR}/engine/cmake/dabbawal-server.pc.in dabbawal-server.pc @ONLY)
  install(TARGETS dabbawal_server LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR})
  install(FILES ${CMAKE_CURRENT_BINARY_DIR}/dabbawal-server.pc DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig)
endif()
