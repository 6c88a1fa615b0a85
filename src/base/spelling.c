/* Finds the known name that a misspelled word most likely means. Compares words by their optimal
 * string alignment distance, the restricted form of the Damerau-Levenshtein distance. The dynamic
 * program keeps only its last three rows. */
#include "base/spelling.h"

#define WORD_BYTES_MAX 48

/* Returns the number of edits that turn a into b. b has at most WORD_BYTES_MAX bytes. */
static size_t edit_distance(struct str a, struct str b)
{
    size_t rows[3][WORD_BYTES_MAX + 1];
    for (size_t j = 0; j <= b.n; j++)
        rows[0][j] = j;
    for (size_t i = 1; i <= a.n; i++) {
        size_t *row = rows[i % 3], *up = rows[(i - 1) % 3], *upper = rows[(i + 1) % 3];
        row[0] = i;
        for (size_t j = 1; j <= b.n; j++) {
            size_t best = up[j - 1] + (a.p[i - 1] != b.p[j - 1]);
            best = up[j] + 1 < best ? up[j] + 1 : best;
            best = row[j - 1] + 1 < best ? row[j - 1] + 1 : best;
            bool swapped = i > 1 && j > 1 && a.p[i - 1] == b.p[j - 2] && a.p[i - 2] == b.p[j - 1];
            if (swapped && upper[j - 2] + 1 < best)
                best = upper[j - 2] + 1;
            row[j] = best;
        }
    }
    return rows[a.n % 3][b.n];
}

bool spelling_consider(struct spelling *s, struct str name)
{
    size_t longer_by = s->word.n > name.n ? s->word.n - name.n : name.n - s->word.n;
    if (s->word.n > WORD_BYTES_MAX || name.n > WORD_BYTES_MAX || longer_by > s->edits_max)
        return false;

    size_t edits = edit_distance(s->word, name);
    if (edits > s->edits_max || edits >= s->word.n || (s->best.n && edits >= s->edits))
        return false;
    s->best = name;
    s->edits = edits;
    return true;
}
