/* Parses the embedded files of notify/render/templates/ into a template set. White space in them is
 * significant: the conformance tests compare the output byte for byte. */
#include "notify/render/default_templates.h"

#include "notify/embedded.h"

struct template_set *default_templates_new(void)
{
    const struct str files[] = {
        { (const char *)embedded_receivers_tmpl, sizeof embedded_receivers_tmpl },
        { (const char *)embedded_email_tmpl, sizeof embedded_email_tmpl },
        { (const char *)embedded_actionable_email_tmpl, sizeof embedded_actionable_email_tmpl },
    };
    struct template_set *set = template_set_new(TEMPLATE_ALERTMANAGER);
    struct err err = { 0 };

    for (size_t i = 0; i < ARRAY_LEN(files); i++) {
        bool ok = template_set_parse(set, STR_EMPTY, files[i], &err);
        ASSERT(ok);
    }
    return set;
}
