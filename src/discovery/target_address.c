/* Rejects target addresses that contain a slash, which usually means that a URL was written instead
 * of a host. */
#include "discovery/target_address.h"

bool target_address_check(struct str address, struct err *err)
{
    if (str_find_byte(address, '/') != STR_NPOS)
        return err_set(err, ERR_INVALID, "%s is not a valid hostname", bind_quote(address).text);
    return true;
}

bool target_address_check_static(const struct discovery_configs *configs, struct err *err)
{
    for (size_t i = 0; i < configs->statics_count; i++)
        for (size_t k = 0; k < configs->statics[i].targets.n; k++)
            if (!target_address_check(configs->statics[i].targets.v[k], err)) {
                err->line = configs->statics[i].line;
                return false;
            }
    return true;
}
