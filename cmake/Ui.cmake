# Bundles ui/ with esbuild, compresses it, and embeds it in tocsin_api_web. All build directories
# share the npm packages, which the lock file pins and which are downloaded while configuring. If a
# tool is missing or the download fails, ON stops with an error. AUTO then builds without the web UI,
# and the server shows a notice instead.
set(TOCSIN_UI "AUTO" CACHE STRING "Build the web UI: AUTO, ON or OFF")
find_program(ESBUILD esbuild)
find_program(ZOPFLI zopfli)
set(UI_EMBEDDED ${PROJECT_BINARY_DIR}/ui/embedded.S)
set(ui_tool ${PROJECT_SOURCE_DIR}/tools/build_ui.py)
set(ui_paths --source ${PROJECT_SOURCE_DIR}/ui --modules ${PROJECT_SOURCE_DIR}/build/ui)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/ui/package-lock.json)

set(ui_arguments --none)
set(UI_INCLUDED no)
if(NOT TOCSIN_UI STREQUAL "OFF")
  set(ui_problem "It needs esbuild and zopfli.")
  if(ESBUILD AND ZOPFLI)
    execute_process(COMMAND python3 ${PROJECT_SOURCE_DIR}/tools/fetch_ui_packages.py
      RESULT_VARIABLE ui_status ERROR_VARIABLE ui_errors)
    set(ui_problem "Its npm packages could not be downloaded:\n${ui_errors}")
  endif()

  if(ui_status STREQUAL "0")
    set(ui_arguments --esbuild ${ESBUILD} --zopfli ${ZOPFLI})
    set(UI_INCLUDED yes)
  elseif(TOCSIN_UI STREQUAL "ON")
    message(FATAL_ERROR "The web UI cannot be built. ${ui_problem}")
  else()
    message(WARNING "tocsin will be built without its web UI. ${ui_problem}")
  endif()
endif()

file(GLOB_RECURSE ui_sources CONFIGURE_DEPENDS ui/src/*)
add_custom_command(OUTPUT ${UI_EMBEDDED}
  COMMAND python3 ${ui_tool} ${ui_arguments} ${ui_paths} --out ${PROJECT_BINARY_DIR}/ui
  DEPENDS ${ui_tool} ${ui_sources} ${PROJECT_SOURCE_DIR}/ui/package-lock.json
  COMMENT "Bundling the web UI" VERBATIM)
target_sources(tocsin_api_web PRIVATE ${UI_EMBEDDED})
