# Builds the test programs and registers every test with CTest.
#
# The kind of build decides which tests it contains:
#
#   debug    unit tests, conformance runners, short simulations, fuzz inputs, lint, most end-to-end tests
#   release  full simulations, and the end-to-end modules that are marked `release`
#   tsan     the unit tests of threaded code, and the end-to-end modules that are marked `tsan`
#   fuzz     the fuzz targets, which search for new inputs
#
# Programs of the other kinds can still be built by name. Each test has two labels: its suite (unit,
# conformance, sim, format, lint, e2e, timed, fuzz) and the first tier that runs it (quick, gate,
# extended, long). The long tier runs only with `ctest -C Long`.
pkg_check_modules(CMOCKA REQUIRED IMPORTED_TARGET cmocka)

if(TOCSIN_FUZZ)
  set(BUILD_KIND fuzz)
elseif(TOCSIN_SANITIZE STREQUAL "thread")
  set(BUILD_KIND tsan)
elseif(CMAKE_BUILD_TYPE STREQUAL "Debug")
  set(BUILD_KIND debug)
else()
  set(BUILD_KIND release)
endif()

set(TOCSIN_CASES "" CACHE PATH "A larger set of recorded cases for the gate (optional)")
set(REPORTS ${PROJECT_BINARY_DIR}/reports)
file(MAKE_DIRECTORY ${REPORTS})

# ./dev installs pytest into build/venv, which may not be in PATH.
function(has_pytest result candidate)
  execute_process(COMMAND ${candidate} -c "import pytest" RESULT_VARIABLE status OUTPUT_QUIET ERROR_QUIET)
  if(NOT status EQUAL 0)
    set(${result} FALSE PARENT_SCOPE)
  endif()
endfunction()
# A build may have been configured before ./dev installed the test packages.
unset(PYTEST_PYTHON CACHE)
find_program(PYTEST_PYTHON python3 HINTS ${PROJECT_SOURCE_DIR}/build/venv/bin VALIDATOR has_pytest)

# register_test(NAME SUITE TIER COMMAND program argument... [ENVIRONMENT NAME=value...])
function(register_test name suite tier)
  cmake_parse_arguments(PARSE_ARGV 3 arg "" "" "COMMAND;ENVIRONMENT")
  set(timeout_s 1200)
  set(configurations "")
  if(tier STREQUAL "long")
    set(timeout_s 7200)
    set(configurations CONFIGURATIONS Long)
  elseif(NOT suite MATCHES "^(unit|e2e)$")
    set(timeout_s 3000) # ./dev gives these only the CPU time that the other suites leave.
  endif()
  list(POP_FRONT arg_COMMAND program)
  if(TARGET ${program})
    set(program $<TARGET_FILE:${program}>)
  endif()
  add_test(NAME ${name} COMMAND ${PROJECT_SOURCE_DIR}/tools/cpu-time ${program} ${arg_COMMAND}
    WORKING_DIRECTORY ${PROJECT_SOURCE_DIR} ${configurations})
  list(APPEND arg_ENVIRONMENT
    ASAN_OPTIONS=detect_leaks=1:allocator_may_return_null=0
    UBSAN_OPTIONS=print_stacktrace=1
    TSAN_OPTIONS=second_deadlock_stack=1:halt_on_error=1)
  set_tests_properties(${name} PROPERTIES LABELS "${suite};${tier}" TIMEOUT ${timeout_s} ENVIRONMENT "${arg_ENVIRONMENT}")
endfunction()

# add_test_program(TARGET SUBDIRECTORY SOURCE LIBRARY...) defines a program that `all` does not
# build until use_test_program() is called for it.
function(add_test_program target subdirectory source)
  add_executable(${target} EXCLUDE_FROM_ALL ${source})
  target_link_libraries(${target} PRIVATE tocsin_testlib ${ARGN})
  set_target_properties(${target} PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/${subdirectory})
endfunction()

function(use_test_program target)
  set_target_properties(${target} PROPERTIES EXCLUDE_FROM_ALL FALSE)
endfunction()

# The fixture library links only base, so that a unit test does not have to build all of src/.
file(GLOB_RECURSE lib_sources CONFIGURE_DEPENDS tests/lib/*.c)
add_library(tocsin_testlib STATIC EXCLUDE_FROM_ALL ${lib_sources})
target_include_directories(tocsin_testlib PUBLIC ${PROJECT_SOURCE_DIR}/tests)
target_link_libraries(tocsin_testlib PUBLIC tocsin_base PkgConfig::CMOCKA PkgConfig::JANSSON)

# add_combined_program(TARGET SUBDIRECTORY ENTRY MAIN SOURCES LIBRARY...) links several files that
# each define the function ENTRY, because linking costs more than compiling one. Each is renamed
# to <name>_entry. The header MAIN defines main() from the macro PARTS, which lists the names.
function(add_combined_program target subdirectory entry main sources)
  set(parts "")
  foreach(source IN LISTS sources)
    get_filename_component(name ${source} NAME_WE)
    set_source_files_properties(${source} PROPERTIES
      COMPILE_DEFINITIONS ${entry}=${name}_entry COMPILE_OPTIONS -Wno-missing-prototypes)
    string(APPEND parts " PART(${name})")
  endforeach()
  set(generated ${PROJECT_BINARY_DIR}/generated/${target}_main.c)
  file(CONFIGURE OUTPUT ${generated} CONTENT "#define PARTS(PART)${parts}\n#include \"${main}\"\n")
  add_test_program(${target} ${subdirectory} "${sources};${generated}" ${ARGN})
  set_target_properties(${target} PROPERTIES UNOPTIMIZED TRUE)
endfunction()

# ---- Unit tests: tests/unit/<module>/<name>_test.c is the test unit_<module>_<name>_test ----
# It runs as `unit_<module> <name>_test`. Each file has its own process, so a crash hides no others.
read_module_file(tests/unit/modules.txt TEST_MODULES)
set(THREADED_MODULES "^(base|resource|io/(os|sandbox|net|http_client|http_server|grpc|smtp_client)|tsdb)$")

# These replace a symbol of a library, so each needs a program of its own.
set(SEPARATE_TESTS "/(base/(log|metric|stopwatch)|io/os/crash|api/web/web_ui|remote/sender)_test[.]c$")

foreach(module IN LISTS MODULES)
  string(REPLACE "/" "_" module_name ${module})
  set(libraries ${TEST_MODULES_${module}} tocsin_${module_name})
  glob_module(sources tests/unit ${module} *_test.c)
  set(combined ${sources})
  list(FILTER combined EXCLUDE REGEX ${SEPARATE_TESTS})
  if(combined)
    add_combined_program(unit_${module_name} unit main unit/main.h "${combined}" ${libraries})
  endif()

  foreach(source IN LISTS sources)
    get_filename_component(name ${source} NAME_WE)
    set(program unit_${module_name})
    if(NOT source IN_LIST combined)
      string(APPEND program _${name})
      add_combined_program(${program} unit main unit/main.h ${source} ${libraries})
    endif()
    if(BUILD_KIND STREQUAL "debug")
      set(tier quick)
    elseif(BUILD_KIND STREQUAL "tsan" AND module MATCHES "${THREADED_MODULES}")
      set(tier extended)
    else()
      continue()
    endif()
    use_test_program(${program})
    register_test(unit_${module_name}_${name} unit ${tier} COMMAND ${program} ${name})
  endforeach()
endforeach()

# ---- Conformance runners: tests/conformance/<name>.c ----
set(RUNNERS_WITHOUT_BUNDLED_CASES aead kubernetes_sd promql_testdata)

file(GLOB sources CONFIGURE_DEPENDS tests/conformance/*.c)
foreach(source IN LISTS sources)
  get_filename_component(name ${source} NAME_WE)
  set(target conformance_${name})
  add_test_program(${target} conformance ${source} ${ALL_LIBRARIES})
  set_target_properties(${target} PROPERTIES UNOPTIMIZED TRUE)
  if(BUILD_KIND STREQUAL "debug")
    use_test_program(${target})
    if(NOT name IN_LIST RUNNERS_WITHOUT_BUNDLED_CASES)
      register_test(${target} conformance quick COMMAND ${target} ENVIRONMENT TOCSIN_CASES=)
    endif()
    if(TOCSIN_CASES)
      register_test(${target}.external conformance gate COMMAND ${target} ENVIRONMENT TOCSIN_CASES=${TOCSIN_CASES})
    endif()
  endif()
endforeach()

# ---- Simulations: tests/sim/<name>.c, or the files in tests/sim/<name>/ ----
file(GLOB paths CONFIGURE_DEPENDS tests/sim/*)
foreach(path IN LISTS paths)
  get_filename_component(name ${path} NAME_WE)
  set(sources ${path})
  if(IS_DIRECTORY ${path})
    file(GLOB sources CONFIGURE_DEPENDS ${path}/*.c)
  endif()
  add_test_program(sim_${name} sim "${sources}" ${ALL_LIBRARIES})
  if(BUILD_KIND MATCHES "debug|release")
    use_test_program(sim_${name})
  endif()
endforeach()

# path_sim runs on the machines and the network of the cluster simulation.
foreach(name events network node periods random verdict)
  target_sources(sim_path_sim PRIVATE tests/sim/replica_sim/${name}.c)
endforeach()

# register_simulation(NAME QUICK GATE SANITIZED OPTIMIZED LONG [ARGUMENT...]) takes the number of seeds
# for each tier. The part of NAME before a dot is the program.
function(register_simulation name quick gate sanitized optimized long)
  string(REGEX REPLACE "[.].*" "" target sim_${name})
  if(BUILD_KIND STREQUAL "debug")
    if(quick GREATER 0)
      register_test(sim_${name}.quick sim quick COMMAND ${target} ${ARGN} --seeds ${quick})
    endif()
    if(sanitized GREATER quick)
      register_test(sim_${name} sim extended COMMAND ${target} ${ARGN} --seeds ${sanitized})
    endif()
  elseif(BUILD_KIND STREQUAL "release")
    if(gate GREATER 0)
      register_test(sim_${name}.gate sim gate COMMAND ${target} ${ARGN} --seeds ${gate})
      register_test(sim_${name} sim extended COMMAND ${target} ${ARGN} --seeds ${optimized})
    endif()
    if(long GREATER 0)
      register_test(sim_${name}.long sim long COMMAND ${target} ${ARGN} --seeds ${long})
    endif()
  endif()
endfunction()

#                   name                    quick gate sanitized optimized long
register_simulation(replica_sim             10    250  50        1000      5000  --jobs 1)
register_simulation(replica_sim.ignore      3     50   10        200       20000 --ignore-muted --jobs 1)
register_simulation(path_sim                1     2    5         200       5000  --jobs 1)
register_simulation(path_sim.sequences      56    6000 400       33612     0     --events=4 --jobs 1)
register_simulation(path_sim.five_events    0     0    0         0         235296 --events=5 --jobs 1)
register_simulation(compactor_sim           5     30   30        300       3000  --jobs 1)
register_simulation(alert_engine_sim        40    1000 300       5000      50000)
register_simulation(gossip_sim              20    300  50        2000      10000 --nodes 5)
register_simulation(rules_sim               10    50   20        200       5000  --jobs 1)
register_simulation(shadow_sim              0     1    1         20        200   --jobs 1)
register_simulation(tsdb_model              1     3    3         20        200)
register_simulation(tsdb_model.cuts         0     1    1         4         100   --cuts)
if(BUILD_KIND STREQUAL "release")
  # Sequences of four events that once failed, and that the gate does not reach.
  foreach(seed IN ITEMS 0x1fa2 0x20ba 0x219d 0x447a 0x4c95 0x6351)
    register_test(sim_path_sim.${seed} sim gate COMMAND sim_path_sim --events=4 --seed ${seed})
  endforeach()
  # A replica resumes from a long suspension while a heartbeat is missing.
  register_test(sim_replica_sim.0x476 sim gate COMMAND sim_replica_sim --seed 0x476)
  register_test(sim_tsdb_model.many_operations sim long COMMAND sim_tsdb_model --seeds 20 --ops 100000)
  register_test(sim_replica_sim.planted_faults sim long COMMAND python3 tests/planted_faults.py ${PROJECT_BINARY_DIR})
endif()

# ---- Lint. The suite `format` needs no compiler. ----
if(BUILD_KIND STREQUAL "debug")
  register_test(lint_tidy format quick COMMAND python3 tools/tidy.py)
  register_test(lint_purity lint quick COMMAND python3 tools/check_purity.py ${PROJECT_BINARY_DIR})
  register_test(lint_sources lint gate COMMAND tools/lint --build ${PROJECT_BINARY_DIR})
  register_test(lint_cppcheck lint extended COMMAND python3 tools/analyze.py)
  register_test(lint_readability lint extended COMMAND tools/check-readability ${PROJECT_BINARY_DIR})
  register_test(lint_cppcheck.changed lint gate COMMAND python3 tools/analyze.py --changed)
  register_test(lint_readability.changed lint gate COMMAND tools/check-readability ${PROJECT_BINARY_DIR} --changed)
  register_test(lint_planted_faults format gate COMMAND python3 tests/planted_faults.py --check)
  register_test(lint_format format gate COMMAND tools/format --check)
  register_test(lint_manual format gate COMMAND tools/build-manual)
  set_tests_properties(lint_sources lint_cppcheck lint_readability lint_cppcheck.changed lint_readability.changed
    lint_format lint_manual PROPERTIES SKIP_RETURN_CODE 77)
  set_tests_properties(lint_cppcheck lint_cppcheck.changed PROPERTIES RESOURCE_LOCK cppcheck_cache)
endif()

# ---- End-to-end tests: tests/e2e/<subject>/<name>_test.py is the test e2e_<name>_test ----
# Each module runs in its own pytest process, because modules change resource limits and leave
# servers running for their later tests. pytest.ini describes the markers.
add_test_program(e2e_gossip_peer e2e tests/e2e/cluster/gossip_peer.c ${ALL_LIBRARIES})

# The target e2e_programs builds what these tests run, so that they can start before the C tests
# have been compiled.
add_custom_target(e2e_programs)
add_dependencies(e2e_programs tocsin)
if(BUILD_KIND MATCHES "debug|release")
  add_dependencies(e2e_programs tocsinctl gen_docs)
endif()
if(BUILD_KIND STREQUAL "debug")
  use_test_program(e2e_gossip_peer)
  add_dependencies(e2e_programs e2e_gossip_peer)
endif()

function(register_pytest name tier source selection)
  register_test(${name} e2e ${tier}
    COMMAND ${PYTEST_PYTHON} -m pytest ${source} -m ${selection} --junitxml=${REPORTS}/${name}.pytest.xml
    ENVIRONMENT TOCSIN_BIN=${PROJECT_BINARY_DIR} ${ARGN})
  set_tests_properties(${name} PROPERTIES SKIP_RETURN_CODE 5) # pytest selected no test.
endfunction()

file(GLOB sources CONFIGURE_DEPENDS tests/e2e/*/*_test.py)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${sources})
if(NOT PYTEST_PYTHON)
  set(sources "")
  register_test(e2e e2e quick COMMAND sh -c "echo 'SKIP: optional program is missing: pytest' && exit 77")
  set_tests_properties(e2e PROPERTIES SKIP_RETURN_CODE 77)
endif()
foreach(source IN LISTS sources)
  get_filename_component(name ${source} NAME_WE)
  file(STRINGS ${source} module_markers REGEX "^pytestmark = ")
  file(STRINGS ${source} test_markers REGEX "^@pytest[.]mark[.]")
  set(module_kind debug)
  if(module_markers MATCHES "mark[.](release|tsan)")
    set(module_kind ${CMAKE_MATCH_1})
  endif()

  if(BUILD_KIND STREQUAL "debug" AND "${module_markers};${test_markers}" MATCHES "mark[.]quick")
    register_pytest(e2e_${name}.quick quick ${source} quick)
  endif()
  if(NOT BUILD_KIND STREQUAL module_kind)
    continue()
  endif()

  set(selection "not external_cases")
  if(TOCSIN_CASES)
    set(selection "(external_cases or not external_cases)")
  endif()

  # The long tier runs the tests that are marked long, and repeats a module only if it has a larger size.
  file(STRINGS ${source} long_markers REGEX "mark[.]long")
  file(STRINGS ${source} long_sizes REGEX "LONG_RUN")
  if(long_sizes)
    register_pytest(e2e_${name}.long long ${source} ${selection} TOCSIN_LONG=1 TOCSIN_CASES=${TOCSIN_CASES})
  elseif(long_markers)
    register_pytest(e2e_${name}.long long ${source} "${selection} and long" TOCSIN_CASES=${TOCSIN_CASES})
  endif()
  if((long_sizes OR long_markers) AND "${module_markers};${test_markers}" MATCHES "mark[.](busy|timed)")
    set_tests_properties(e2e_${name}.long PROPERTIES RUN_SERIAL TRUE)
  endif()

  if(BUILD_KIND STREQUAL "debug")
    string(APPEND selection " and not quick")
  endif()
  if(module_markers MATCHES "mark[.](long|quick)")
    continue()
  endif()

  # The marker of a single test takes it out of its module's tier.
  string(APPEND selection " and not long")
  if("${module_markers};${test_markers}" MATCHES "mark[.]timed")
    register_pytest(e2e_${name}.timed extended ${source} "${selection} and timed")
    set_tests_properties(e2e_${name}.timed PROPERTIES LABELS "timed;extended" RUN_SERIAL TRUE)
    string(APPEND selection " and not timed")
  endif()
  if(module_markers MATCHES "mark[.]timed")
    continue()
  endif()
  set(tier gate)
  set(other_tier extended)
  if(module_markers MATCHES "mark[.](extended|tsan)")
    set(tier extended)
    set(other_tier gate)
  endif()
  if(test_markers MATCHES "mark[.]${other_tier}")
    register_pytest(e2e_${name}.${other_tier} ${other_tier} ${source} "${selection} and ${other_tier}"
      TOCSIN_CASES=${TOCSIN_CASES})
    string(APPEND selection " and not ${other_tier}")
    if(other_tier STREQUAL "gate")
      set_tests_properties(e2e_${name}.gate PROPERTIES COST 1000) # The rest of its module is too slow for the gate.
    endif()
  endif()
  register_pytest(e2e_${name} ${tier} ${source} ${selection} TOCSIN_CASES=${TOCSIN_CASES})

  # ./dev runs four modules for each core, because most of them wait for timers.
  if(module_markers MATCHES "mark[.]busy")
    set_tests_properties(e2e_${name} PROPERTIES PROCESSORS 3)
  endif()
  if(module_markers MATCHES "mark[.]slow")
    set_tests_properties(e2e_${name} PROPERTIES COST 1000)
  endif()
endforeach()

# ---- Fuzz targets: tests/fuzz/<name>_fuzz.c ----
# Without libFuzzer, one program replays the stored inputs of any target.
file(GLOB sources CONFIGURE_DEPENDS tests/fuzz/*_fuzz.c)
if(NOT TOCSIN_FUZZ)
  add_combined_program(fuzz_replay fuzz LLVMFuzzerTestOneInput fuzz/replay.h "${sources}" ${ALL_LIBRARIES})
  target_compile_options(fuzz_replay PRIVATE -w) # The clang build reports the warnings.
endif()
foreach(source IN LISTS sources)
  get_filename_component(name ${source} NAME_WE)
  if(TOCSIN_FUZZ)
    add_test_program(${name} fuzz ${source} ${ALL_LIBRARIES})
    target_compile_options(${name} PRIVATE -Wno-missing-prototypes) # The entry point has no header.
    target_link_options(${name} PRIVATE -fsanitize=fuzzer)
    use_test_program(${name})
    register_test(${name}.search fuzz long COMMAND python3 tests/fuzz/corpus.py search $<TARGET_FILE:${name}> ${name})
  elseif(BUILD_KIND STREQUAL "debug" AND (TOCSIN_SANITIZE OR TOCSIN_COVERAGE))
    use_test_program(fuzz_replay)
    register_test(${name} fuzz gate COMMAND python3 tests/fuzz/corpus.py replay $<TARGET_FILE:fuzz_replay> ${name})
  endif()
endforeach()

# The TSan and fuzz builds need no documentation generator and no command-line client.
if(BUILD_KIND MATCHES "tsan|fuzz")
  set_target_properties(gen_docs tocsinctl PROPERTIES EXCLUDE_FROM_ALL TRUE)
endif()
