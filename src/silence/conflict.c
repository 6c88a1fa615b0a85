/* Compares a request with the stored silence. See conflict.h. */
#include "silence/conflict.h"

#include "base/crypto/hash.h"
#include "base/crypto/ids.h"
#include "silence/ack.h"
#include "silence/override.h"
#include "silence/store_int.h"

struct str silence_replaced_by(const struct silence *silence)
{
    /* A client may have copied the annotation to a silence that is still running. */
    const struct str id = labels_get(silence->annotations, SILENCE_REPLACED_ANNOTATION);
    const bool was_ended = wire_time_cmp(silence->ends_at, silence->updated_at) <= 0;
    return was_ended && id.n == SILENCE_ID_TEXT && uuid_valid(id) ? id : STR_EMPTY;
}

static const char *noun_of(const struct silence *silence)
{
    if (silence->sets_count == 1 && ack_is_marker_set(silence->sets))
        return "acknowledgement";
    return override_decode(silence, &(struct rotation_override){}) ? "override" : "silence";
}

bool silence_check_unexpired(const struct silence *silence, struct wire_time now, struct err *err)
{
    const struct str successor = silence_replaced_by(silence);
    if (successor.n)
        return err_set(err, ERR_CONFLICT, "the %s has been replaced by %.*s", noun_of(silence),
                       STR_ARG(successor));
    return silence_state_at(silence, now) != SILENCE_EXPIRED ||
           err_set(err, ERR_CONFLICT, "the %s has already expired", noun_of(silence));
}

bool silence_check_unchanged(const struct silence *prev, const struct silence_spec *spec,
                             struct wire_time now, struct err *err)
{
    if (!silence_check_unexpired(prev, now, err))
        return false;

    const bool is_repetition =
        silence_sets_eq(prev->sets, prev->sets_count, spec->sets, spec->sets_count) &&
        wire_time_to_ms(prev->starts_at) == wire_time_to_ms(spec->starts_at) &&
        wire_time_to_ms(prev->ends_at) == wire_time_to_ms(spec->ends_at) &&
        str_eq(prev->comment, spec->comment) && str_eq(prev->created_by, spec->created_by) &&
        labels_eq(prev->annotations, spec->annotations);
    return wire_time_to_ms(prev->updated_at) == spec->seen_updated_at || is_repetition ||
           err_set(err, ERR_CONFLICT, "the %s has been changed in the meantime", noun_of(prev));
}

const struct silence *silence_find_attempt(struct str new_id, silence_lookup_fn *lookup,
                                           const void *arg, char unused_id[SILENCE_ID_TEXT])
{
    if (new_id.n != SILENCE_ID_TEXT)
        return nullptr;

    const struct str id = str_of(unused_id, SILENCE_ID_TEXT);
    const struct silence *latest = nullptr;
    memcpy(unused_id, new_id.p, SILENCE_ID_TEXT);
    for (const struct silence *found; (found = lookup(arg, id)) != nullptr; latest = found) {
        uint8_t digest[SHA256_BYTES];
        char text[UUID_TEXT_BYTES + 1];
        hash_sha256(id, digest);
        uuid_v4_text(digest, text);
        memcpy(unused_id, text, SILENCE_ID_TEXT);
    }
    return latest;
}

bool silence_check_attempt(const struct silence *earlier, struct str author, struct wire_time now,
                           struct err *err)
{
    const bool is_replaced = silence_replaced_by(earlier).n > 0;
    if (!is_replaced && silence_state_at(earlier, now) == SILENCE_EXPIRED)
        return err_set(err, ERR_CONFLICT, "an earlier attempt was stored, and has since expired");
    return (!is_replaced && str_eq(earlier->created_by, author)) ||
           err_set(err, ERR_CONFLICT,
                   "an earlier attempt was stored as %.*s, and has since been %s",
                   STR_ARG(earlier->id), is_replaced ? "replaced" : "changed");
}
