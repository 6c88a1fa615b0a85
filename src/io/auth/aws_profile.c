/* Searches the lines of an INI file for one setting. */
#include "io/auth/aws_profile.h"

/* Returns whether a section name denotes the profile. In the configuration file, the word "profile"
 * precedes the name, which is optional for the default profile. */
static bool names_profile(struct str section, struct str name, bool in_config_file)
{
    if (!in_config_file || str_eq(section, STR("default")))
        return str_eq(section, name);
    return str_starts(section, STR("profile ")) &&
           str_eq(str_trim(str_from(section, strlen("profile "))), name);
}

/* A comment starts with # or ; at the start of a line or after white space. */
static struct str without_comment(struct str line)
{
    for (size_t i = 0; i < line.n; i++)
        if ((line.p[i] == '#' || line.p[i] == ';') && (i == 0 || ascii_is_space(line.p[i - 1])))
            return str_sub(line, 0, i);
    return line;
}

static struct str find_setting(const struct aws_profile *profile, bool in_config_file,
                               struct str key)
{
    struct str text = in_config_file ? profile->config_text : profile->credentials_text;
    struct str found = STR_EMPTY, line;
    bool in_profile = false, in_nested_block = false;
    while (str_split(&text, '\n', &line)) {
        const bool is_indented = line.n > 0 && ascii_is_space(line.p[0]);
        line = str_trim(without_comment(line));
        if (str_starts(line, STR("[")) && str_ends(line, STR("]"))) {
            in_profile = names_profile(str_trim(str_sub(line, 1, line.n - 2)), profile->name,
                                       in_config_file);
            in_nested_block = false;
        }

        /* A key without a value, such as "s3 =", starts the indented settings of one service. */
        const size_t equals = str_find_byte(line, '=');
        if (!in_profile || equals == STR_NPOS || (in_nested_block && is_indented))
            continue;
        const struct str value = str_trim(str_from(line, equals + 1));
        in_nested_block = value.n == 0;
        if (str_eq_nocase(str_trim(str_sub(line, 0, equals)), key))
            found = str_trim_set(value, STR("\"'"));
    }
    return found;
}

struct str aws_profile_get(const struct aws_profile *profile, const char *key)
{
    const struct str value = find_setting(profile, /*in_config_file=*/false, str_c(key));
    return value.n > 0 ? value : find_setting(profile, /*in_config_file=*/true, str_c(key));
}
