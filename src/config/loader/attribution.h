/* Decides which component a part of the configuration belongs to, so that each process of a
 * combined server loads only its own part and is not affected by a mistake in the other.
 *
 * - A top-level section or a key of `global` belongs to the component that defines that name, or a
 *   name of which it is a misspelling.
 * - A file with `route` and only Alertmanager sections is that component's main file, like
 *   alertmanager.yml. So is a file with jobs or rule files and only Prometheus sections.
 * - If alerting has a main file, a file with sections of both components belongs to the Prometheus
 *   component alone if its Alertmanager sections are invalid or repeat those of the main file.
 * - Everything else in a file, including a syntax error, belongs to the components that have a
 *   section in that file.
 * - A file without a recognizable section belongs to the Alertmanager component if no file has the
 *   route. It belongs to the Prometheus component, whose retention settings it may have held,
 *   unless it can only be the missing alertmanager.yml.
 *
 * The functions are pure and may be called on any thread. */
#ifndef TOCSIN_CONFIG_LOADER_ATTRIBUTION_H
#define TOCSIN_CONFIG_LOADER_ATTRIBUTION_H

#include "base/arena.h"
#include "base/yaml/doc.h"
#include "config/scope.h"

/* Returns the components that have a section in a parsed file. root may be NULL. */
enum config_scope config_scope_of_tree(const struct yaml_node *root);

/* Returns the components that have a section in a file that is not valid YAML. A section is
 * recognized by its name at the start of a line or, in JSON, in quotes. */
enum config_scope config_scope_of_text(struct str text);

/* Returns the component whose main file this is, or CONFIG_NEITHER. root may be NULL. */
enum config_scope config_scope_of_main_file(const struct yaml_node *root);

/* Returns the first section name or key of `global` that belongs to `component`, or NULL. */
const struct yaml_node *config_scope_find_key(const struct yaml_node *root,
                                              enum config_scope component);

/* Returns a file's tree without the parts that belong only to the component `excluded`.
 * The result is in the arena, borrows the nodes of root, and may be NULL. */
const struct yaml_node *config_scope_exclude(const struct yaml_node *root,
                                             enum config_scope excluded, struct arena *arena);

#endif
