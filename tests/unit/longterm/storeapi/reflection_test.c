/* Runs gRPC reflection scenarios. Messages use the text format of lib/pb_text.h. */
#include "longterm/storeapi/reflection.h"

#include "base/wire/pb.h"
#include "lib/pb_text.h"
#include "lib/scenario.h"

/* request [--header-only]: prints the response, with one line per element of a file, or only the
 * file name. */
static void send_request(void)
{
    struct buf out = { 0 };
    struct pb_field response[8], files[2], f;
    struct pb_reader pb;
    const struct str request = pb_of_text("reflection.Request", scenario_more());
    store_reflect(request, &out);

    /* Field 2 of the response repeats the request, and field 4 has the file descriptors. */
    assert_true(pb_last_fields(buf_view(&out), response, ARRAY_LEN(response)) &&
                str_eq(response[2].bytes, request));
    if (response[4].bytes.n == 0) {
        scenario_print("%s", pb_as_text("reflection.Response", buf_view(&out)));
    } else {
        assert_true(pb_last_fields(response[4].bytes, files, ARRAY_LEN(files)));
        pb_reader_init(&pb, files[1].bytes);
        for (struct str from = pb.rest; pb_next(&pb, &f); from = pb.rest)
            if (f.number <= 3 || !scenario_has("header-only"))
                scenario_print("%s",
                               pb_as_text("reflection.File", str_sub(from, 0, from.n - pb.rest.n)));
    }
    buf_deinit(&out);
}

static void nothing(void)
{
}

int main(void)
{
    static const struct scenario_command commands[] = { { "request", send_request }, { 0 } };
    return scenario_main(
        &(struct scenario_fixture){ nothing, nothing, commands },
        (const char *const[]){ "tests/unit/longterm/storeapi/reflection.scn", NULL });
}
