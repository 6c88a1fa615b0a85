/* Splits a JSON stream into values, so that a long list is never held in memory at once. Finds the
 * ends of JSON values by tracking strings and bracket depth. The state persists between chunks, so
 * a chunk may end at any byte. */
#include "discovery/json_split.h"

#include <string.h>

/* The depth inside an array that is a member of the top-level object. */
#define ITEMS_DEPTH 2

void json_split_reset(struct json_split *split, enum split_mode mode)
{
    buf_reset(&split->value);
    buf_reset(&split->rest);
    split->value.limit_bytes = SPLIT_VALUE_BYTES_MAX;
    split->rest.limit_bytes = SPLIT_VALUE_BYTES_MAX;
    split->mode = mode;
    split->depth = 0;
    split->split_depth = 0;
    split->in_string = false;
    split->escaped = false;
}

void json_split_deinit(struct json_split *split)
{
    buf_deinit(&split->value);
    buf_deinit(&split->rest);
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
static size_t skip_string(struct json_split *split, struct str chunk, size_t i)
{
    for (; i < chunk.n; i++) {
        char c = chunk.p[i];
        if (split->escaped) {
            split->escaped = false;
        } else if (c == '\\') {
            split->escaped = true;
        } else if (c == '"') {
            split->in_string = false;
            return i + 1;
        }
    }
    return i;
}

/* Returns true if the input currently belongs to the split values rather than to `rest`. */
static bool in_values(const struct json_split *split)
{
    return split->mode == SPLIT_VALUES || split->split_depth;
}

bool json_split_feed(struct json_split *split, struct str chunk,
                     bool (*on_value)(void *arg, struct str value), void *arg)
{
    size_t consumed = 0; /* The bytes before this offset have been stored or skipped. */
    for (size_t i = 0; i < chunk.n;) {
        if (split->in_string) {
            i = skip_string(split, chunk, i);
            continue;
        }

        struct buf *to = in_values(split) ? &split->value : &split->rest;
        char c = chunk.p[i++];
        switch (c) {
        case '"':
            split->in_string = true;
            break;
        case '{':
        case '[':
            split->depth++;
            /* An array in the top-level object is split if its key is "items". The key can span
             * chunks, so it is read from the end of `rest`. */
            if (split->mode == SPLIT_ITEMS && !split->split_depth && split->depth == ITEMS_DEPTH &&
                c == '[') {
                buf_append(to, chunk.p + consumed, i - 1 - consumed);
                bool is_items = after_items(buf_view(to));
                buf_byte(to, c);
                consumed = i;
                split->split_depth = is_items ? ITEMS_DEPTH : 0;
            }
            break;
        case '}':
        case ']':
            if (split->depth == 0)
                return false;
            split->depth--;
            if (in_values(split) && split->depth == split->split_depth) {
                buf_append(to, chunk.p + consumed, i - consumed);
                consumed = i;
                if (to->overflow || !on_value(arg, buf_view(to)))
                    return false;
                buf_reset(to);
            } else if (split->split_depth &&
                       split->depth < split->split_depth) { /* The "items" array has ended. */
                split->split_depth = 0;
                buf_reset(&split->value);
                consumed = i - 1;
            }
            break;
        case ',': /* Skip the comma between two values. */
            if (in_values(split) && split->depth == split->split_depth)
                consumed = i;
            break;
        default:
            break;
        }
    }

    struct buf *to = in_values(split) ? &split->value : &split->rest;
    buf_append(to, chunk.p + consumed, chunk.n - consumed);
    return !to->overflow;
}
