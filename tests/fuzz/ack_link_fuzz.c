/* Fuzzes the query of an acknowledgement link. The input is used twice: as a query, which nobody has
 * signed, and as changes to a valid one, of which only the original may pass. */
#include "api/web/ack_page.h"
#include "base/crypto/mac.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    constexpr wall_ms NOW = 1'800'000'000'000;
    uint8_t secrets[2 * MAC_KEY_BYTES] = { 2 };
    struct ack_link_keys keys = { .lock = MUTEX_INIT, .keys = { secrets, sizeof secrets } };
    struct ack_link_claim claim;
    struct http_request request = { .query = str_of((const char *)data, size) };
    const bool is_forged = ack_page_verify(&request, &keys, NOW, &claim);
    ASSERT(!is_forged);

    /* Sign with other keys, because libFuzzer copies the valid query from the comparison below. */
    secrets[0] = 1;
    struct buf valid = {}, changed = {};
    buf_c(&valid, ACK_LINK_PARAMETER "=");
    const bool is_signed = ack_link_sign(&keys, (struct ack_link_claim){ size, NOW }, &valid);
    ASSERT(is_signed);
    buf_str(&changed, buf_view(&valid));
    for (size_t i = 0; i + 1 < size; i += 2)
        changed.p[data[i] % changed.n] = (char)data[i + 1];

    request.query = buf_view(&changed);
    const bool passes = ack_page_verify(&request, &keys, NOW, &claim);
    ASSERT(passes == str_eq(request.query, buf_view(&valid)));
    ASSERT(!passes || (claim.entry == size && claim.flushed_at == NOW));
    buf_deinit(&valid);
    buf_deinit(&changed);
    return 0;
}
