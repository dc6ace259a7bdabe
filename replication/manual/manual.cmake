# Man pages, shell completions and the sample configuration: make-manual turns each templates/NAME.in into BUILD/manual/NAME.
if(DW_SANITIZE OR DW_FUZZ OR DW_COVERAGE) # these builds are never installed
  return()
endif()
if(CMAKE_CROSSCOMPILING AND NOT CMAKE_CROSSCOMPILING_EMULATOR)
  message(WARNING "Man pages, completion and the sample file are not built: generating them needs CMAKE_CROSSCOMPILING_EMULATOR")
  return()
endif()
set(DW_ZSH_COMPLETIONS ${CMAKE_INSTALL_DATADIR}/zsh/site-functions CACHE STRING "where zsh's completion is installed")

file(GLOB manual_sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_LIST_DIR}/*.c)
add_executable(make-manual ${manual_sources})
target_link_libraries(make-manual PRIVATE dw_flags dw_programs)

set(manual ${PROJECT_BINARY_DIR}/manual)
file(MAKE_DIRECTORY ${manual})
string(TIMESTAMP manual_date %Y-%m-%d UTC) # SOURCE_DATE_EPOCH, if that is set
file(GLOB manual_templates CONFIGURE_DEPENDS ${CMAKE_CURRENT_LIST_DIR}/templates/*.in)
set(manual_files)
foreach(template ${manual_templates})
  get_filename_component(name ${template} NAME_WLE)
  add_custom_command(OUTPUT ${manual}/${name} COMMAND make-manual ${template} ${manual}/${name} ${manual_date}
    DEPENDS make-manual ${template} VERBATIM)
  list(APPEND manual_files ${manual}/${name})
endforeach()
add_custom_target(dw_manual ALL DEPENDS ${manual_files})
add_dependencies(dabbawal dw_manual) # so that installing works after building only the programs

if(DW_INSTALL)
  install(FILES ${manual}/dabbawal.1 DESTINATION ${CMAKE_INSTALL_MANDIR}/man1)
  install(FILES ${manual}/dabbawal.conf.5 DESTINATION ${CMAKE_INSTALL_MANDIR}/man5)
  install(FILES ${manual}/dabbawal-primary.8 ${manual}/dabbawal-follower.8 ${manual}/dabbawal-router.8 DESTINATION ${CMAKE_INSTALL_MANDIR}/man8)
  install(FILES ${manual}/dabbawal.conf DESTINATION ${CMAKE_INSTALL_DATADIR}/dabbawal)
  install(FILES ${manual}/_dabbawal DESTINATION ${DW_ZSH_COMPLETIONS})
  foreach(program dabbawal dabbawal-primary dabbawal-follower dabbawal-router) # bash and fish look for a file of the program's name
    install(FILES ${manual}/dabbawal.bash DESTINATION ${CMAKE_INSTALL_DATADIR}/bash-completion/completions RENAME ${program})
    install(FILES ${manual}/${program}.fish DESTINATION ${CMAKE_INSTALL_DATADIR}/fish/vendor_completions.d)
  endforeach()
endif()
