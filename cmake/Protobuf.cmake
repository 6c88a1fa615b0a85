# Compiles the *.proto files of a module, which must be in one directory, with protobuf-c. The code
# for src/DIRECTORY/NAME.proto is generated/DIRECTORY/NAME.pb-c.{c,h}. The descriptors of all files
# become the array embedded_descriptors_pb in generated/DIRECTORY/descriptors.h.
#
# protobuf-c stores a `string` field as a C string, which would truncate a label value at a NUL. The
# code is therefore generated from copies that declare these fields as `bytes`, which has the same
# wire format. The build runs this file as a script to make a copy.
if(CMAKE_SCRIPT_MODE_FILE)
  file(READ ${IN} text)
  string(REGEX REPLACE " string ([A-Za-z_]+ =)" " bytes \\1" text "${text}")
  file(WRITE ${OUT} "${text}")
  return()
endif()

function(compile_protobuf target module)
  glob_module(files src ${module} *.proto)
  if(NOT files)
    return()
  endif()
  list(GET files 0 first)
  get_filename_component(directory ${first} DIRECTORY)
  string(REGEX REPLACE "^src" ${PROJECT_BINARY_DIR}/generated out ${directory})
  list(TRANSFORM files PREPEND ${PROJECT_SOURCE_DIR}/)

  foreach(file IN LISTS files)
    get_filename_component(name ${file} NAME_WE)
    add_custom_command(OUTPUT ${out}/${name}.proto DEPENDS ${file} ${CMAKE_CURRENT_FUNCTION_LIST_FILE} VERBATIM
      COMMAND ${CMAKE_COMMAND} -DIN=${file} -DOUT=${out}/${name}.proto -P ${CMAKE_CURRENT_FUNCTION_LIST_FILE})
    list(APPEND copies ${out}/${name}.proto)
    list(APPEND code ${out}/${name}.pb-c.c ${out}/${name}.pb-c.h)
  endforeach()
  add_custom_command(OUTPUT ${code} DEPENDS ${copies} VERBATIM
    COMMAND ${PROTOC} --plugin=protoc-gen-c=${PROTOC_GEN_C} --proto_path=${out} --c_out=${out} ${copies})
  set_source_files_properties(${code} PROPERTIES COMPILE_OPTIONS -w)

  set(embed ${PROJECT_SOURCE_DIR}/cmake/Embed.cmake)
  add_custom_command(OUTPUT ${out}/descriptors.h BYPRODUCTS ${out}/descriptors.pb DEPENDS ${files} ${embed} VERBATIM
    COMMAND ${PROTOC} --proto_path=${PROJECT_SOURCE_DIR}/${directory} --descriptor_set_out=${out}/descriptors.pb ${files}
    COMMAND ${CMAKE_COMMAND} -DFILES=${out}/descriptors.pb -DOUT=${out}/descriptors.h -P ${embed})
  file(MAKE_DIRECTORY ${out})
  target_sources(${target} PRIVATE ${code} ${out}/descriptors.h)
endfunction()
