# Writes the current commit ID into a header. This script runs on every build, but the header
# changes only when the commit does. Only the two main.c files include it, so a new commit relinks
# just the two programs. Without git (in a tarball or container), set -DTOCSIN_COMMIT.
if(NOT COMMIT)
  execute_process(COMMAND git -C ${SOURCE} describe --always --dirty --abbrev=12 --exclude=* OUTPUT_VARIABLE COMMIT
                  OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
endif()
if(NOT COMMIT)
  set(COMMIT unknown)
endif()
file(CONFIGURE OUTPUT ${OUT} CONTENT "#define TOCSIN_COMMIT \"${COMMIT}\"\n")
