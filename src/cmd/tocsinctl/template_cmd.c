/* The subcommand `template render`. It executes a template, with the built-in and the user's
 * template files loaded, on sample data or on data from a JSON file. */
#include "cmd/tocsinctl/ctl.h"

#include "config/template_files.h"
#include "dispatch/notify/default_templates.h"
#include "dispatch/notify/render_data.h"
#include "io/os/clock_io.h"
#include "io/os/fs_posix.h"
#include "io/os/zones.h"
#include "model/template/template.h"

static bool render(struct ctl *c, struct template_set *set)
{
    struct render_data data;
    struct str text;

    for (size_t i = 0; i < c->f.template_globs.n; i++)
        if (!template_files_parse(set, fs_posix(), c->f.template_globs.v[i], &c->err))
            return false;

    if (c->f.template_data.n == 0)
        render_data_sample(c->arena, clock_wall(), &data);
    else if (!ctl_read_file(c, c->f.template_data, &text, &c->err) ||
             !render_data_from_json(c->arena, text, &data, &c->err))
        return false;

    struct template_renderer *r = template_renderer_new(set);
    const struct template_hooks hooks = { .route_labels = data.route_labels, .zone = zones_hook };
    const struct template_run run = { .data = render_data_value(&data),
                                      .now = clock_wall(),
                                      .hooks = &hooks };
    bool ok = (str_eq(c->f.template_type, STR("html"))
                   ? template_render_html
                   : template_render_text)(r, &run, c->f.template_text, &c->out, &c->err);
    template_renderer_free(r);
    return ok;
}

int ctl_template_render(struct ctl *c)
{
    struct template_set *set = default_templates_new();
    bool ok = render(c, set);
    template_set_release(set);
    if (!ok)
        buf_reset(&c->out);
    return ok ? 0 : ctl_fail(c);
}
