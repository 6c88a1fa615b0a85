# Defines one static library for each module of src/modules.txt, and the two programs.
# The library of the module io/http is the target tocsin_io_http.
include(cmake/Embed.cmake)
include(cmake/Protobuf.cmake)

# Reads lines of the form "module: dependency...". Sets <prefix> to the list of modules, and
# <prefix>_<module> to the targets that each one names.
function(read_module_file file prefix)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${file})
  file(STRINGS ${file} lines REGEX "^[a-z_/]+:")
  set(modules "")
  foreach(line IN LISTS lines)
    string(REGEX MATCHALL "[a-z_/]+" dependencies "${line}")
    list(POP_FRONT dependencies module)
    list(TRANSFORM dependencies REPLACE "/" "_")
    list(TRANSFORM dependencies PREPEND tocsin_)
    list(APPEND modules ${module})
    list(APPEND ${prefix}_${module} ${dependencies})
    set(${prefix}_${module} ${${prefix}_${module}} PARENT_SCOPE)
  endforeach()
  list(REMOVE_DUPLICATES modules)
  set(${prefix} ${modules} PARENT_SCOPE)
endfunction()

# Sets <result> to the files below <root>/<module> whose names match the patterns, except those
# that belong to a nested module.
function(glob_module result root module)
  list(TRANSFORM ARGN PREPEND ${PROJECT_SOURCE_DIR}/${root}/${module}/)
  file(GLOB_RECURSE files RELATIVE ${PROJECT_SOURCE_DIR} CONFIGURE_DEPENDS ${ARGN})
  foreach(nested IN LISTS MODULES)
    if(nested MATCHES "^${module}/")
      list(FILTER files EXCLUDE REGEX "^${root}/${nested}/")
    endif()
  endforeach()
  set(${result} ${files} PARENT_SCOPE)
endfunction()

# `tocsinctl init` writes these files.
file(GLOB_RECURSE TOCSIN_EMBED_cmd_tocsinctl RELATIVE ${PROJECT_SOURCE_DIR} CONFIGURE_DEPENDS
  deploy/starter/config/*)
list(APPEND TOCSIN_EMBED_cmd_tocsinctl deploy/starter/deploy deploy/starter/install
  deploy/starter/proxy/haproxy.cfg)

read_module_file(src/modules.txt MODULES)
set(ALL_LIBRARIES "")
foreach(module IN LISTS MODULES)
  string(REPLACE "/" "_" name ${module})
  glob_module(sources src ${module} *.c *.cc)
  list(FILTER sources EXCLUDE REGEX "/main[.]c$")
  add_library(tocsin_${name} STATIC ${sources})
  target_link_libraries(tocsin_${name} PUBLIC tocsin_settings ${MODULES_${module}} ${TOCSIN_LIBS_${name}})
  if(NOT module STREQUAL "base")
    target_link_libraries(tocsin_${name} PUBLIC tocsin_base)
  endif()
  embed_files(tocsin_${name} ${module})
  compile_protobuf(tocsin_${name} ${module})
  list(PREPEND ALL_LIBRARIES tocsin_${name})
endforeach()

set(TOCSIN_COMMIT "" CACHE STRING "The commit that --version prints. By default git is asked for it")
add_custom_target(tocsin_commit BYPRODUCTS ${PROJECT_BINARY_DIR}/generated/cmd/commit.h
  COMMAND ${CMAKE_COMMAND} -DSOURCE=${PROJECT_SOURCE_DIR} -DCOMMIT=${TOCSIN_COMMIT}
          -DOUT=${PROJECT_BINARY_DIR}/generated/cmd/commit.h -P ${PROJECT_SOURCE_DIR}/cmake/Commit.cmake)
foreach(program tocsin tocsinctl)
  add_executable(${program} src/cmd/${program}/main.c)
  target_link_libraries(${program} PRIVATE tocsin_cmd_${program})
  add_dependencies(tocsin_cmd_${program} tocsin_commit)
endforeach()
