# Defines what `cmake --install` and CPack install: the programs, man pages, shell completions,
# systemd unit and default configuration.
include(GNUInstallDirs)

# This option is for container images. The shared C++ runtime is a tenth of an image's size, and
# only RE2, snappy and std::from_chars use it.
option(TOCSIN_STATIC_CXX "Link RE2, snappy and the C++ runtime statically" OFF)
if(TOCSIN_STATIC_CXX)
  find_library(RE2_ARCHIVE libre2.a REQUIRED)
  set_property(TARGET PkgConfig::RE2 PROPERTY INTERFACE_LINK_LIBRARIES ${RE2_ARCHIVE})
  get_target_property(wire_libraries tocsin_base_wire INTERFACE_LINK_LIBRARIES)
  list(TRANSFORM wire_libraries REPLACE "libsnappy[.]so$" "libsnappy.a")
  set_property(TARGET tocsin_base_wire PROPERTY INTERFACE_LINK_LIBRARIES ${wire_libraries})
  foreach(program tocsin tocsinctl)
    target_link_options(${program} PRIVATE -static-libstdc++ -static-libgcc -Wl,--exclude-libs,libstdc++.a:libre2.a:libsnappy.a)
  endforeach()
endif()

# gen_docs generates docs/reference/configuration.md from the configuration schema tables.
add_executable(gen_docs tools/gen_docs.c tools/json_schema.c)
target_link_libraries(gen_docs PRIVATE ${ALL_LIBRARIES})

# A release (tools/release) bundles the libraries that differ between distributions and finds them
# relative to the program. It uses DT_RPATH, because DT_RUNPATH does not apply to indirect
# dependencies. The build tree has the same path. CMake would otherwise reserve room for it with empty
# entries, which the loader takes for the working directory.
foreach(program tocsin tocsinctl)
  set_target_properties(${program} PROPERTIES INSTALL_RPATH "$ORIGIN/../lib/tocsin" BUILD_WITH_INSTALL_RPATH ON)
  set_property(TARGET ${program} APPEND PROPERTY INSTALL_RPATH ${CMAKE_BUILD_RPATH})
  target_link_options(${program} PRIVATE -Wl,--disable-new-dtags)
  if(CMAKE_SYSTEM_PROCESSOR STREQUAL "x86_64" AND NOT TOCSIN_SANITIZE) # Saves 0.4 MB. Debian 12's linker supports it only on amd64.
    target_link_options(${program} PRIVATE -Wl,-z,pack-relative-relocs)
  endif()
endforeach()
install(TARGETS tocsin tocsinctl RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR})
install(CODE "
  if(DEFINED ENV{TOCSIN_BUNDLE})
    file(INSTALL \$ENV{TOCSIN_BUNDLE}/ DESTINATION \${CMAKE_INSTALL_PREFIX}/lib/tocsin)
  endif()")
install(FILES deploy/systemd/tocsin.service DESTINATION lib/systemd/system)
install(FILES deploy/systemd/sysusers.conf DESTINATION lib/sysusers.d RENAME tocsin.conf)
install(PROGRAMS deploy/debian/takeover DESTINATION sbin RENAME tocsin-takeover)
# Configuration goes to /etc for the prefix /usr, and to etc below any other prefix.
install(CODE "
  string(REGEX REPLACE \"^/usr$\" \"\" root \"\${CMAKE_INSTALL_PREFIX}\")
  file(INSTALL ${PROJECT_SOURCE_DIR}/deploy/debian/default DESTINATION \${root}/etc/default RENAME tocsin)
  file(INSTALL ${PROJECT_SOURCE_DIR}/config/alertmanager.yml DESTINATION \${root}/etc/tocsin RENAME tocsin.yml)")
install(FILES README.md deploy/debian/copyright DESTINATION ${CMAKE_INSTALL_DOCDIR})
install(CODE "execute_process(COMMAND gzip -9nc ${PROJECT_SOURCE_DIR}/CHANGELOG.md OUTPUT_FILE ${PROJECT_BINARY_DIR}/changelog.gz)")
install(FILES ${PROJECT_BINARY_DIR}/changelog.gz DESTINATION ${CMAKE_INSTALL_DOCDIR})
install(DIRECTORY docs/ DESTINATION ${CMAKE_INSTALL_DOCDIR}/manual FILES_MATCHING PATTERN "*.md" PATTERN "*.png" PATTERN "*.yaml" PATTERN "*.json")
install(DIRECTORY deploy/mixin DESTINATION ${CMAKE_INSTALL_DOCDIR} FILES_MATCHING PATTERN "*.yml" PATTERN "*.json")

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

set(CPACK_GENERATOR DEB)
set(CPACK_PACKAGE_NAME tocsin)
set(CPACK_PACKAGE_CONTACT "The tocsin maintainers <maintainers@tocsin.invalid>")
set(CPACK_PACKAGE_DESCRIPTION_SUMMARY "highly available alert cluster, compatible with Alertmanager")
set(CPACK_DEBIAN_PACKAGE_DESCRIPTION
"Receives alerts, groups them, and notifies once by mail, chat, pager or
webhook, whichever of its replicas dies. Reads alertmanager.yml as it is,
speaks Alertmanager's gossip protocol and API, and can replace the members of
a running Alertmanager cluster one at a time. A time series store and a query
engine that open Prometheus's data directory are built in. tocsinctl is its
command line.")
set(CPACK_SET_DESTDIR ON)
set(CPACK_INSTALL_PREFIX /usr)
set(CPACK_STRIP_FILES ON)
set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS ON)
set(CPACK_DEBIAN_PACKAGE_DEPENDS "tzdata, ca-certificates")
set(CPACK_DEBIAN_PACKAGE_RECOMMENDS procps) # The unit uses kill to reload.
# These libraries are loaded on demand, for kafka_outputs and for ZooKeeper service discovery.
set(CPACK_DEBIAN_PACKAGE_SUGGESTS "librdkafka1, libzookeeper-mt2")
set(CPACK_DEBIAN_PACKAGE_SECTION net)
set(CPACK_DEBIAN_PACKAGE_CONTROL_STRICT_PERMISSION ON)
set(CPACK_DEBIAN_PACKAGE_CONTROL_EXTRA
  "${PROJECT_SOURCE_DIR}/deploy/debian/conffiles;${PROJECT_SOURCE_DIR}/deploy/debian/postinst;${PROJECT_SOURCE_DIR}/deploy/debian/prerm")
set(CPACK_TOCSIN_SYSROOT "${CMAKE_SYSROOT}") # for tools/release
include(CPack)
