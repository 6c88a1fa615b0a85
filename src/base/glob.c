/* Expands file name patterns.
 *
 * The pattern is split at slashes and expanded breadth first. A list holds the paths that match the
 * components seen so far, and each further component turns that list into the next one. fnmatch(3)
 * matches a component against the entries of a directory. glob(3) is not used because all file
 * access has to go through struct fs. */
#include "base/glob.h"

#include <fnmatch.h>
#include <limits.h>

/* Bounds the depth of the search, which symbolic links can make endless. */
#define WILDCARD_COMPONENTS_MAX 65

bool glob_has_wildcard(struct str pattern)
{
    for (size_t i = 0; i < pattern.n; i++) {
        char c = pattern.p[i];
        if (c == '*' || c == '?' || c == '[' || c == '\\')
            return true;
    }
    return false;
}

/* Appends the character at the front of *rest as a literal for fnmatch, and consumes it together
 * with its backslash, if it has one. Returns false if there is no such character. */
static bool translate_literal(struct str *rest, struct buf *out)
{
    size_t at = str_starts(*rest, STR("\\")) ? 1 : 0;
    if (at == rest->n || rest->p[at] == '\0')
        return false;

    buf_byte(out, '\\');
    buf_byte(out, rest->p[at]);
    *rest = str_from(*rest, at + 1);
    return true;
}

/* Converts one component to the syntax of fnmatch. Returns false if it is malformed, which fnmatch
 * would not report. Every literal is escaped, so "[!a]" and "[[:alpha:]]" are ordinary sets, as
 * they are in Prometheus. */
static bool translate_component(struct str rest, struct buf *out)
{
    bool in_set = false;
    buf_reset(out);

    while (rest.n > 0) {
        char c = rest.p[0];
        const bool is_operator = in_set ? c == ']' || c == '-' : c == '[' || c == '*' || c == '?';
        if (!in_set && str_starts(rest, STR("[^"))) {
            buf_c(out, "[!");
            rest = str_from(rest, 2);
            in_set = true;
        } else if (is_operator) {
            buf_byte(out, c);
            rest = str_from(rest, 1);
            /* A hyphen is an operator only inside a set, which therefore stays open. */
            in_set = c == '[' || c == '-';
        } else if (translate_literal(&rest, out)) {
            continue;
        } else {
            return false;
        }

        /* A member must follow the start of a set and the hyphen of a range. */
        if (in_set && (str_starts(rest, STR("]")) || str_starts(rest, STR("-"))))
            return false;
    }
    return !in_set;
}

static bool check_pattern(struct str pattern, struct err *err)
{
    if (pattern.n > PATH_MAX)
        return err_set(err, ERR_LIMIT, "pattern is longer than %d bytes", PATH_MAX);

    struct buf scratch = { 0 };
    struct str component;
    size_t wildcards = 0;
    bool valid = true;

    while (valid && str_split(&pattern, '/', &component)) {
        valid = translate_component(component, &scratch);
        if (glob_has_wildcard(component))
            wildcards++;
    }
    buf_deinit(&scratch);

    if (!valid)
        return err_set(err, ERR_INVALID, "syntax error in pattern");
    if (wildcards > WILDCARD_COMPONENTS_MAX)
        return err_set(err, ERR_INVALID, "pattern has too many directories");
    return true;
}

/* Removes the first entry from a list of NUL-terminated strings. */
static bool next_entry(struct str *list, struct str *entry)
{
    return list->n > 0 && str_split(list, '\0', entry);
}

static void append_path(struct buf *list, struct str prefix, struct str name, struct str suffix)
{
    buf_str(list, prefix);
    buf_str(list, name);
    buf_str(list, suffix);
    buf_byte(list, '\0');
}

/* Appends prefix + name + suffix to the list for each matching name in the directory `prefix`,
 * which is empty or ends with a slash. A directory that cannot be read has no matches. */
static void append_matches(struct fs *fs, struct str prefix, const char *fnmatch_pattern,
                           struct str suffix, struct buf *list)
{
    struct buf names = { 0 };
    struct err ignored;

    /* The paths identify rule groups, so a doubled slash before a wildcard must not show. */
    while (str_ends(prefix, STR("//")))
        prefix.n--;

    if (fs->list(fs, fs_dir_of(prefix), &names, &ignored)) {
        struct str rest = buf_view(&names), name;
        while (next_entry(&rest, &name)) {
            if (fnmatch(fnmatch_pattern, name.p, 0) == 0)
                append_path(list, prefix, name, suffix);
        }
    }
    buf_deinit(&names);
}

/* Replaces each path in the list with its continuations by one component and the suffix. */
static void expand_component(struct fs *fs, struct str component, struct str suffix,
                             struct buf *list)
{
    struct buf next = { 0 }, translated = { 0 };
    bool search = glob_has_wildcard(component) && translate_component(component, &translated);

    struct str rest = buf_view(list), prefix;
    while (next_entry(&rest, &prefix)) {
        if (search)
            append_matches(fs, prefix, translated.p, suffix, &next);
        else
            append_path(&next, prefix, component, suffix);
    }

    buf_deinit(&translated);
    buf_deinit(list);
    *list = next;
}

bool glob_list(struct fs *fs, struct str pattern, struct buf *out, struct err *err)
{
    if (!check_pattern(pattern, err))
        return false;

    /* An empty last component does not match the name of any directory entry. */
    if (fs == NULL || pattern.n == 0 || (glob_has_wildcard(pattern) && str_ends(pattern, STR("/"))))
        return true;

    /* Start with a list that holds the empty path. */
    struct buf list = { 0 };
    buf_byte(&list, '\0');

    struct str component = STR_EMPTY;
    for (struct str rest = pattern; str_split(&rest, '/', &component);) {
        bool is_last = component.p + component.n == pattern.p + pattern.n;
        expand_component(fs, component, is_last ? STR_EMPTY : STR("/"), &list);
    }

    /* A literal last component has not been looked up yet. */
    bool listed = glob_has_wildcard(component);
    struct str rest = buf_view(&list), path;
    while (next_entry(&rest, &path)) {
        if (listed || fs_exists(fs, path))
            append_path(out, path, STR_EMPTY, STR_EMPTY);
    }
    buf_deinit(&list);
    return true;
}
