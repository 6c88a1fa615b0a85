# Compiles template files into a module. Each *.tmpl file becomes a byte array in
# generated/<module>/embedded.h; for example, email.tmpl becomes embedded_email_tmpl. The build also
# runs this file as a script, which is the first branch below.
if(CMAKE_SCRIPT_MODE_FILE)
  set(text "")
  string(REPLACE "|" ";" FILES "${FILES}")
  foreach(file IN LISTS FILES)
    get_filename_component(name ${file} NAME)
    string(MAKE_C_IDENTIFIER ${name} name)
    file(READ ${file} bytes HEX)
    string(REGEX REPLACE "(..)" "0x\\1," bytes "${bytes}")
    string(APPEND text "static const unsigned char embedded_${name}[] = { ${bytes} };\n")
  endforeach()
  file(WRITE ${OUT} "${text}")
  return()
endif()

function(embed_files target module)
  glob_module(files src ${module} *.tmpl)
  if(files)
    list(TRANSFORM files PREPEND ${PROJECT_SOURCE_DIR}/)
    set(out ${PROJECT_BINARY_DIR}/generated/${module}/embedded.h)
    string(REPLACE ";" "|" joined "${files}")
    add_custom_command(OUTPUT ${out} DEPENDS ${files} ${PROJECT_SOURCE_DIR}/cmake/Embed.cmake VERBATIM
      COMMAND ${CMAKE_COMMAND} "-DFILES=${joined}" -DOUT=${out} -P ${PROJECT_SOURCE_DIR}/cmake/Embed.cmake)
    target_sources(${target} PRIVATE ${out})
  endif()
endfunction()
