/* Fuzzes the peer messages and the file that hold rule groups created through the API. */
#include "rules/api_groups.h"

#include <stddef.h>
#include <stdint.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Reads the input as a peer message and as a file, and writes the resulting groups in both formats.
 * Errors are allowed; crashes and leaks are not. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct api_groups g = { 0 };
    struct buf out = { 0 };
    struct err err = { 0 };
    struct str space;
    (void)!api_groups_receive(&g, str_of((const char *)data, size), 1000000, &out, &err);
    (void)!api_groups_read(&g, str_of((const char *)data, size), 1000000, &err);
    while (api_groups_unsaved(&g, &space))
        (void)api_groups_write_yaml(&g, space, space, &out);
    api_groups_write(&g, &out);
    buf_deinit(&out);
    api_groups_deinit(&g);
    return 0;
}
