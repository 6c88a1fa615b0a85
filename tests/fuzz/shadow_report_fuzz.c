/* Fuzzes the file of a shadow's report. The input gets a valid first line and checksum. */
#include "base/wire/crc.h"
#include "shadow/report.h"

#include <stdint.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf file = { 0 }, json = { 0 };
    struct err err = { 0 };
    buf_c(&file, "tocsin shadow report 4\n");
    buf_append(&file, data, size);
    buf_le32(&file, crc32c(0, file.p, file.n));

    struct shadow_report *report = shadow_report_decode(buf_view(&file), &err);
    if (report) {
        struct json_writer writer;
        json_writer_init(&writer, &json);
        shadow_report_write_json(report, /*since=*/0, &writer);

        buf_reset(&file);
        shadow_report_encode(report, &file);
        shadow_report_free(report);
        report = shadow_report_decode(buf_view(&file), &err);
        ASSERT(report != NULL);
    }

    shadow_report_free(report);
    buf_deinit(&file);
    buf_deinit(&json);
    return 0;
}
