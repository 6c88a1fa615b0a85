/* Slides a window over the letters and digits of a text. */
#include "io/http/secret_fragments.h"

#include "base/mem.h"

#include <string.h>

/* A fragment fills a uint64_t. */
#define FRAGMENT_LENGTH 8

/* A position in a text, and the fragment that ends there. */
struct fragment_reader {
    struct str text;
    size_t at;
    uint64_t fragment; /* The last FRAGMENT_LENGTH letters and digits, one per byte. */
    size_t count;      /* The number of letters and digits that were read. */
    size_t offsets[FRAGMENT_LENGTH]; /* A ring with the offsets of the fragment's characters. */
};

/* Returns the length of the URL, JSON or HTML escape that text starts with, or 0. */
static size_t escape_length(struct str text)
{
    enum { ENTITY_BYTES_MAX = 8 };
    size_t length = 1;
    if (text.p[0] == '&') {
        while (length < text.n && length < ENTITY_BYTES_MAX &&
               (ascii_is_alnum(text.p[length]) || text.p[length] == '#'))
            length++;
        return length < text.n && text.p[length] == ';' ? length + 1 : 0;
    }

    size_t digits = 2;
    if (str_starts(text, STR("\\u"))) {
        length = 2;
        digits = 4;
    } else if (text.p[0] != '%') {
        return 0;
    }
    for (; digits > 0; digits--, length++)
        if (length == text.n || !ascii_is_xdigit(text.p[length]))
            return 0;
    return length;
}

/* Advances to the end of the next fragment. Returns false at the end of the text. */
static bool next_fragment(struct fragment_reader *reader)
{
    while (reader->at < reader->text.n) {
        const size_t at = reader->at, escape = escape_length(str_from(reader->text, at));
        reader->at += escape ? escape : 1;
        if (!ascii_is_alnum(reader->text.p[at]))
            continue;
        reader->fragment = reader->fragment << 8 | (uint8_t)reader->text.p[at];
        reader->offsets[reader->count++ % FRAGMENT_LENGTH] = at;
        if (reader->count >= FRAGMENT_LENGTH)
            return true;
    }
    return false;
}

void secret_fragments_add(struct map64 *fragments, struct str secret)
{
    struct fragment_reader reader = { .text = secret };
    /* The map serves as a set, so any value other than NULL will do. */
    while (next_fragment(&reader))
        (void)map64_put(fragments, reader.fragment, fragments);
}

void secret_fragments_find(const struct map64 *fragments, struct str text, bool *hidden)
{
    struct fragment_reader reader = { .text = text };
    while (next_fragment(&reader)) {
        /* The slot of the ring that is written next holds the fragment's first character. */
        const size_t start = reader.offsets[reader.count % FRAGMENT_LENGTH];
        if (map64_get(fragments, reader.fragment))
            memset(hidden + start, true, reader.at - start);
    }
}

void secret_fragments_mask(const struct map64 *fragments, char *text, size_t n)
{
    if (fragments->count == 0 || n == 0)
        return;
    bool *hidden = mem_alloc_array(n, sizeof *hidden);
    secret_fragments_find(fragments, str_of(text, n), hidden);
    for (size_t i = 0; i < n; i++)
        if (hidden[i])
            text[i] = 'x';
    mem_free(hidden);
}

void secret_mask_words(struct str secret, char *text, size_t n)
{
    for (size_t at = 0; secret.n > 0 && at + secret.n <= n; at++) {
        const size_t end = at + secret.n;
        const bool is_word =
            (at == 0 || !ascii_is_alnum(text[at - 1])) && (end == n || !ascii_is_alnum(text[end]));
        if (is_word && memcmp(text + at, secret.p, secret.n) == 0)
            memset(text + at, 'x', secret.n);
    }
}
