/* Files of rules: groups of recording and alerting rules, as they are written.
 *
 *     struct rule_file f;
 *     if (rule_file_parse(&f, text, &options)) { ... f.groups ... rule_file_spec(&f, i, ...) ... }
 *     else for each of f.errors: say it
 *     rule_file_deinit(&f);
 *
 * Everything that is wrong is found in one go, as upstream's tools tell it. Everything a file shows lives in it.
 * Bounds: the size and depth of YAML (base/yaml/doc.h), RULE_FILE_ERRORS_MAX errors.
 * Thread: any. Upstream: prometheus model/rulefmt/rulefmt.go. */
#ifndef TOCSIN_RULES_RULE_FILE_H
#define TOCSIN_RULES_RULE_FILE_H

#include "base/yaml/bind.h"
#include "base/yaml/doc.h"
#include "model/relabel.h"
#include "rules/rules.h"

#define RULE_FILE_ERRORS_MAX 1000

struct rule_text { /* with its place, from 1; 0: absent */
    struct str s;
    uint32_t line, column;
};
struct rule_file_rule {
    struct rule_text record, alert, expr; /* exactly one of the first two is set */
    int64_t for_ms, keep_firing_for_ms;
    struct str_map labels, annotations;
    uint32_t line;
    bool is_null;
};
struct rule_file_group {
    struct str name;
    uint32_t line;
    int64_t interval_ms; /* 0: the server's */
    struct opt_i64 query_offset_ms;
    int64_t limit; /* 0: none */
    struct str_map labels;
    struct str partial_response_strategy; /* of a ruler's files */
    struct rule_file_rule *rules;
    size_t rules_count;
    bool is_null;
};
struct rule_file {
    struct rule_file_group *groups;
    size_t groups_count;
    struct str *errors; /* in upstream's words */
    size_t errors_count;
    struct arena arena;
    struct yaml_doc doc;
};
struct rule_file_options {
    enum name_validation names;
    unsigned features;    /* enum promql_features */
    bool ignores_unknown; /* fields */
    bool is_group;        /* the text is one group, without `groups` around it */
    bool of_ruler;        /* groups may say `partial_response_strategy`: warn or abort */
};
extern const struct bind_type rule_file_bind;

/* What to warn of if doc.goes_on. */
#define RULE_FILE_GOES_ON                                                                          \
    "Multiple document yaml rules files are not supported, only the first document is processed"

/* False: there are errors. To be deinited either way. */
MUST_CHECK bool rule_file_parse(struct rule_file *f, struct str text,
                                const struct rule_file_options *options);
void rule_file_deinit(struct rule_file *f);
/* One of its groups as a YAML document, in the form that upstream's programs give it. */
void rule_file_write_group(const struct rule_file *f, size_t group, struct buf *out);

/* What a group is to the engine, for rule_group_new(); the caller adds features, seed and restores. Texts are borrowed from the
 * file, the rest is in `a`. */
struct rule_group_spec rule_file_spec(const struct rule_file *f, size_t group, struct str path,
                                      int64_t interval_default_ms, struct arena *a);

#endif
