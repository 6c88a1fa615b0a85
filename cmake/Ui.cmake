# Bundles ui/ with esbuild, compresses it, and embeds it in tocsin_server_web. All build directories
# share the npm packages, which the lock file pins. If npm or esbuild is missing, ON fails, and AUTO
# builds without the web UI and serves a notice instead.
set(TOCSIN_UI "AUTO" CACHE STRING "Build the web UI: AUTO, ON or OFF")
find_program(NPM npm)
find_program(ESBUILD esbuild)
set(UI_EMBEDDED ${PROJECT_BINARY_DIR}/ui/embedded.S)
set(ui_ready FALSE)
if(NPM AND ESBUILD AND NOT TOCSIN_UI STREQUAL "OFF")
  set(ui_ready TRUE)
elseif(TOCSIN_UI STREQUAL "ON")
  message(FATAL_ERROR "TOCSIN_UI=ON needs npm and esbuild (Debian: esbuild, nodejs, npm)")
else()
  message(STATUS "Not building the web UI: it needs npm and esbuild")
endif()

set(ui_tool ${PROJECT_SOURCE_DIR}/tools/build_ui.py)
file(GLOB_RECURSE ui_sources CONFIGURE_DEPENDS ui/src/*)
if(ui_ready)
  set(ui_arguments --npm ${NPM} --esbuild ${ESBUILD} --modules ${PROJECT_SOURCE_DIR}/build/ui)
else()
  set(ui_arguments --none)
endif()
add_custom_command(OUTPUT ${UI_EMBEDDED}
  COMMAND python3 ${ui_tool} ${ui_arguments} --source ${PROJECT_SOURCE_DIR}/ui --out ${PROJECT_BINARY_DIR}/ui
  DEPENDS ${ui_tool} ${ui_sources} ${PROJECT_SOURCE_DIR}/ui/package-lock.json
  COMMENT "Bundling the web UI" VERBATIM)
target_sources(tocsin_server_web PRIVATE ${UI_EMBEDDED})
