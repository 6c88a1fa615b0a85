# Defines what `cmake --install` installs: the programs, man pages, shell completions,
# systemd unit and default configuration.
include(GNUInstallDirs)

# gen_docs generates docs/reference/configuration.md from the configuration schema tables.
add_executable(gen_docs tools/gen_docs.c tools/json_schema.c)
target_link_libraries(gen_docs PRIVATE ${ALL_LIBRARIES})

# A release (tools/release) bundles all shared libraries and finds them
# relative to the program. It uses DT_RPATH, because DT_RUNPATH does not apply to indirect
# dependencies. The build tree has the same path. CMake would otherwise reserve room for it with empty
# entries, which the loader takes for the working directory.
foreach(program tocsin tocsinctl)
  set_target_properties(${program} PROPERTIES INSTALL_RPATH "$ORIGIN/../lib/tocsin" BUILD_WITH_INSTALL_RPATH ON)
  set_property(TARGET ${program} APPEND PROPERTY INSTALL_RPATH ${CMAKE_BUILD_RPATH})
  target_link_options(${program} PRIVATE -Wl,--disable-new-dtags)
  if(CMAKE_SYSTEM_PROCESSOR STREQUAL "x86_64" AND CMAKE_BUILD_TYPE STREQUAL "Release") # Saves 0.4 MB.
    target_link_options(${program} PRIVATE -Wl,-z,pack-relative-relocs)
  endif()
endforeach()
install(TARGETS tocsin tocsinctl RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR})
install(FILES deploy/systemd/tocsin.service DESTINATION lib/systemd/system)
install(FILES deploy/systemd/sysusers.conf DESTINATION lib/sysusers.d RENAME tocsin.conf)
# Configuration goes to /etc for the prefix /usr, and to etc below any other prefix.
install(CODE "
  string(REGEX REPLACE \"^/usr$\" \"\" root \"\${CMAKE_INSTALL_PREFIX}\")
  file(INSTALL ${PROJECT_SOURCE_DIR}/deploy/debian/default DESTINATION \${root}/etc/default RENAME tocsin)
  file(INSTALL ${PROJECT_SOURCE_DIR}/config/alertmanager.yml DESTINATION \${root}/etc/tocsin RENAME tocsin.yml)")
install(FILES README.md ARCHITECTURE.md CHANGELOG.md CONTRIBUTING.md LICENSE SECURITY.md deploy/debian/copyright
  DESTINATION ${CMAKE_INSTALL_DOCDIR})
install(CODE "execute_process(COMMAND gzip -9nc ${PROJECT_SOURCE_DIR}/CHANGELOG.md OUTPUT_FILE ${PROJECT_BINARY_DIR}/changelog.gz)")
install(FILES ${PROJECT_BINARY_DIR}/changelog.gz DESTINATION ${CMAKE_INSTALL_DOCDIR})
install(DIRECTORY docs/ DESTINATION ${CMAKE_INSTALL_DOCDIR}/manual FILES_MATCHING PATTERN "*.md" PATTERN "*.png" PATTERN "*.svg" PATTERN "*.yaml" PATTERN "*.json")
# The pages link to the manual and name the examples by their paths in the repository.
file(CREATE_LINK manual ${PROJECT_BINARY_DIR}/generated/docs SYMBOLIC)
install(FILES ${PROJECT_BINARY_DIR}/generated/docs DESTINATION ${CMAKE_INSTALL_DOCDIR})
foreach(examples config deploy/helm/shapes deploy/kube-prometheus-stack deploy/starter/proxy)
  install(DIRECTORY ${examples}/ DESTINATION ${CMAKE_INSTALL_DOCDIR}/${examples}
    FILES_MATCHING REGEX "[.](cfg|tmpl|ya?ml)$")
endforeach()
install(DIRECTORY deploy/mixin DESTINATION ${CMAKE_INSTALL_DOCDIR} FILES_MATCHING PATTERN "*.yml" PATTERN "*.json")
install(DIRECTORY deploy/starter DESTINATION ${CMAKE_INSTALL_DOCDIR} FILES_MATCHING PATTERN "*.yml" PATTERN proxy EXCLUDE)

# The man pages are generated from the programs' flag tables at install time, so they are always up
# to date.
string(CONFIGURE [[
function(write_from program flag file)
    execute_process(COMMAND @CMAKE_CROSSCOMPILING_EMULATOR@ ${program} ${flag} OUTPUT_FILE ${file} RESULT_VARIABLE failed)
    if(failed)
        message(FATAL_ERROR "${program} ${flag}: ${failed}")
    endif()
endfunction()
]] PAGES_SCRIPT @ONLY)
foreach(program tocsin tocsinctl)
  install(CODE "${PAGES_SCRIPT}
    write_from($<TARGET_FILE:${program}> --help-man ${PROJECT_BINARY_DIR}/${program}.1)
    execute_process(COMMAND gzip -9nf ${PROJECT_BINARY_DIR}/${program}.1)")
  install(FILES ${PROJECT_BINARY_DIR}/${program}.1.gz DESTINATION ${CMAKE_INSTALL_MANDIR}/man1)
endforeach()
install(CODE "${PAGES_SCRIPT}
  write_from($<TARGET_FILE:tocsinctl> --completion-script-bash ${PROJECT_BINARY_DIR}/tocsinctl.bash)
  write_from($<TARGET_FILE:tocsinctl> --completion-script-fish ${PROJECT_BINARY_DIR}/tocsinctl.fish)
  write_from($<TARGET_FILE:tocsinctl> --completion-script-zsh ${PROJECT_BINARY_DIR}/_tocsinctl)")
install(FILES ${PROJECT_BINARY_DIR}/tocsinctl.fish DESTINATION ${CMAKE_INSTALL_DATADIR}/fish/vendor_completions.d)
install(FILES ${PROJECT_BINARY_DIR}/_tocsinctl DESTINATION ${CMAKE_INSTALL_DATADIR}/zsh/vendor-completions)
install(FILES ${PROJECT_BINARY_DIR}/tocsinctl.bash DESTINATION ${CMAKE_INSTALL_DATADIR}/bash-completion/completions RENAME tocsinctl)

# The entry point of the release archive. Sanitizers do not support static linking.
if(NOT TOCSIN_SANITIZE)
  add_executable(launcher deploy/launcher.c)
  target_link_libraries(launcher PRIVATE tocsin_settings)
  target_link_options(launcher PRIVATE -static)
endif()

# Describes the build to the packaging scripts in tools/.
list(JOIN CMAKE_CROSSCOMPILING_EMULATOR " " emulator)
file(CONFIGURE OUTPUT release.env @ONLY CONTENT [[
version='@PROJECT_VERSION@'
triplet='@CMAKE_SYSTEM_PROCESSOR@-linux-gnu'
sysroot='@CMAKE_SYSROOT@'
strip='@CMAKE_STRIP@'
emulator=(@emulator@)
web_ui='@UI_INCLUDED@'
]])
