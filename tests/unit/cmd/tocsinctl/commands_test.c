/* Checks the declarations of all commands. The parser stores values by offset, so the compiler
 * cannot tell whether a command has reserved room for them. */
#include "cmd/tocsinctl/ctl.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

static void assert_values_have_room(const struct command *command)
{
    for (size_t i = 0; i < command->flags_count; i++) {
        const struct flag *flag = &command->flags[i];
        if (flag->kind != FLAG_HEADING && !flag->is_shared && flag->offset >= command->values_bytes)
            fail_msg("--%s is outside the values_bytes of its command", flag->name);
    }
    for (size_t i = 0; i < command->args_count; i++)
        if (command->args[i].offset >= command->values_bytes)
            fail_msg("<%s> is outside the values_bytes of its command", command->args[i].name);

    for (size_t i = 0; i < command->commands_count; i++)
        assert_values_have_room(command->commands[i]);
}

static void every_command_has_room_for_its_flags_and_arguments(void **state)
{
    (void)state;
    assert_values_have_room(&amtool_program);
    assert_values_have_room(&promtool_program);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_command_has_room_for_its_flags_and_arguments),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
