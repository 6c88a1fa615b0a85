/* Finds the known name that a misspelled word most likely means. Compares words by their optimal
 * string alignment distance, the restricted form of the Damerau-Levenshtein distance. The dynamic
 * program keeps only its last three rows. */
#include "base/spelling.h"

#include "base/minmax.h"

#define WORD_BYTES_MAX 48

/* Returns the number of edits that turn a into b. b has at most WORD_BYTES_MAX bytes. */
static size_t edit_distance(struct str a, struct str b)
{
    size_t rows[3][WORD_BYTES_MAX + 1];
    for (size_t j = 0; j <= b.n; j++)
        rows[0][j] = j;
    for (size_t i = 1; i <= a.n; i++) {
        size_t *row = rows[i % 3], *previous = rows[(i - 1) % 3],
               *before_previous = rows[(i + 1) % 3];
        row[0] = i;
        for (size_t j = 1; j <= b.n; j++) {
            const size_t replacement = a.p[i - 1] == b.p[j - 1] ? 0 : 1;
            size_t best =
                min_size(previous[j - 1] + replacement, min_size(previous[j], row[j - 1]) + 1);
            bool swapped = i > 1 && j > 1 && a.p[i - 1] == b.p[j - 2] && a.p[i - 2] == b.p[j - 1];
            if (swapped)
                best = min_size(best, before_previous[j - 2] + 1);
            row[j] = best;
        }
    }
    return rows[a.n % 3][b.n];
}

bool spelling_consider(struct spelling *search, struct str name)
{
    size_t longer_by = search->word.n > name.n ? search->word.n - name.n : name.n - search->word.n;
    if (search->word.n > WORD_BYTES_MAX || name.n > WORD_BYTES_MAX || longer_by > search->edits_max)
        return false;

    size_t edits = edit_distance(search->word, name);
    if (edits > search->edits_max || edits >= search->word.n ||
        (search->best.n && edits >= search->edits))
        return false;
    search->best = name;
    search->edits = edits;
    return true;
}
