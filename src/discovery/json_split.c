/* Splits a JSON stream into values, so that a long list is never held in memory at once. Finds the
 * ends of JSON values by tracking strings and bracket depth. The state persists between chunks, so
 * a chunk may end at any byte. */
#include "discovery/json_split.h"

#include <string.h>

void json_split_reset(struct json_split *s, enum split_mode mode)
{
    buf_reset(&s->value);
    buf_reset(&s->rest);
    s->value.limit_bytes = s->rest.limit_bytes = SPLIT_VALUE_BYTES_MAX;
    s->mode = mode;
    s->depth = s->level = 0;
    s->in_string = s->escaped = false;
}

void json_split_deinit(struct json_split *s)
{
    buf_deinit(&s->value);
    buf_deinit(&s->rest);
}

/* Returns true if the text ends with `"items":`, ignoring whitespace. */
static bool after_items(struct str text)
{
    text = str_trim(text);
    if (!str_ends(text, STR(":")))
        return false;
    text.n--;
    return str_ends(str_trim(text), STR("\"items\""));
}

/* Returns the offset after the closing quote of the current string, or the end of the chunk. */
static size_t skip_string(struct json_split *s, struct str chunk, size_t i)
{
    for (; i < chunk.n; i++) {
        char c = chunk.p[i];
        if (s->escaped) {
            s->escaped = false;
        } else if (c == '\\') {
            s->escaped = true;
        } else if (c == '"') {
            s->in_string = false;
            return i + 1;
        }
    }
    return i;
}

/* Returns true if the input currently belongs to the split values rather than to `rest`. */
static bool in_values(const struct json_split *s)
{
    return s->mode == SPLIT_VALUES || s->level;
}

bool json_split_feed(struct json_split *s, struct str chunk,
                     bool (*on_value)(void *arg, struct str value), void *arg)
{
    size_t kept = 0; /* The bytes before this offset have been stored or skipped. */
    for (size_t i = 0; i < chunk.n;) {
        if (s->in_string) {
            i = skip_string(s, chunk, i);
            continue;
        }

        struct buf *to = in_values(s) ? &s->value : &s->rest;
        char c = chunk.p[i++];
        switch (c) {
        case '"':
            s->in_string = true;
            break;
        case '{':
        case '[':
            s->depth++;
            if (s->mode == SPLIT_ITEMS && !s->level && s->depth == 2 && c == '[') {
                buf_append(to, chunk.p + kept, i - 1 - kept);
                bool items = after_items(buf_view(to));
                buf_byte(to, c);
                kept = i;
                s->level = items ? 2 : 0;
            }
            break;
        case '}':
        case ']':
            if (s->depth == 0)
                return false;
            s->depth--;
            if (in_values(s) && s->depth == s->level) {
                buf_append(to, chunk.p + kept, i - kept);
                kept = i;
                if (to->overflow || !on_value(arg, buf_view(to)))
                    return false;
                buf_reset(to);
            } else if (s->level && s->depth < s->level) { /* The "items" array has ended. */
                s->level = 0;
                buf_reset(&s->value);
                kept = i - 1;
            }
            break;
        case ',': /* Skip the comma between two values. */
            if (in_values(s) && s->depth == s->level)
                kept = i;
            break;
        default:
            break;
        }
    }

    struct buf *to = in_values(s) ? &s->value : &s->rest;
    buf_append(to, chunk.p + kept, chunk.n - kept);
    return !to->overflow;
}
