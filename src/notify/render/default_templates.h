/* The built-in notification templates, such as `slack.default.title`, that the default receiver
 * settings refer to. Their sources are in templates/. Users and other programs depend on the
 * exact output, which matches that of Alertmanager's default templates. */
#ifndef TOCSIN_NOTIFY_RENDER_DEFAULT_TEMPLATES_H
#define TOCSIN_NOTIFY_RENDER_DEFAULT_TEMPLATES_H

#include "template/template.h"

/* Returns a new set with the built-in templates. The caller owns one reference and may parse user
 * files into the set. */
struct template_set *default_templates_new(void);

#endif
