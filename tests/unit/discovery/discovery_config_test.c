/* Tests parsing, validation and path resolution of the service discovery configuration. */
#include "discovery/discovery_config.h"

#include "base/yaml/doc.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

struct fixture {
    struct arena arena;
    struct yaml_doc doc;
    struct notices notices;
    struct discovery_configs c;
    struct err err;
};

/* Decodes and validates the text into f->c, and resolves its paths against /etc/x. */
static bool bind(struct fixture *f, const char *text)
{
    *f = (struct fixture){ 0 };
    arena_init(&f->arena, 1 << 20);
    notices_init(&f->notices);
    struct binding binding = { .arena = &f->arena, .notices = &f->notices };
    bool ok = yaml_parse(&f->doc, str_c(text), &f->err) &&
              bind_document(&binding, &discovery_configs_bind, f->doc.root, &f->c, &f->err) &&
              discovery_configs_check(&f->c, &f->err);
    if (ok)
        discovery_configs_resolve(&f->c, STR("/etc/x"), &f->arena);
    return ok;
}

static void release_fixture(struct fixture *f)
{
    notices_deinit(&f->notices);
    yaml_doc_deinit(&f->doc);
    arena_deinit(&f->arena);
}

static void assert_rejected(const char *text, const char *want)
{
    struct fixture f;
    if (bind(&f, text))
        fail_msg("`%s` was taken", text);
    if (!strstr(f.err.text, want))
        fail_msg("`%s`: %s", text, f.err.text);
    release_fixture(&f);
}

/* Checks the printed configuration, including defaults. */
static void assert_dump_equals(const char *text, const char *want)
{
    struct fixture f;
    struct buf out = { 0 };
    if (!bind(&f, text))
        fail_msg("`%s`: %s", text, f.err.text);
    struct yaml_emitter *emitter = yaml_emitter_new(&out);
    bind_emit(emitter, &discovery_configs_bind, &f.c);
    yaml_emit_finish(emitter);
    yaml_emitter_free(emitter);
    assert_string_equal(out.p, want);
    buf_deinit(&out);
    release_fixture(&f);
}

static void null_sd_config_sections_are_rejected(void **state)
{
    (void)state;
    assert_rejected("static_configs: [null]", "empty or null section in static_configs");
    assert_rejected("static_configs: [{targets: [a:1]}, null]",
                    "empty or null section in static_configs");
    assert_rejected("consul_sd_configs: [~]", "empty or null section in consul_sd_configs");
}

static void sd_config_validation_matches_prometheus(void **state)
{
    static const char *const cases[][2] = {
        { "static_configs: [{targets: [a], x: 1}]", "x: unknown key" },
        { "static_configs: [{targets: [a], labels: {'': x}}]", "\"\" is not a valid label name" },
        { "file_sd_configs: [{}]",
          "file service discovery config must contain at least one path name" },
        { "file_sd_configs: [{files: [a.txt]}]",
          "path name \"a.txt\" is not valid for file discovery" },
        { "file_sd_configs: [{files: ['a*/b.yml']}]",
          "path name \"a*/b.yml\" is not valid for file discovery" },
        { "http_sd_configs: [{url: 'ftp://x'}]", "URL scheme must be 'http' or 'https'" },
        { "http_sd_configs: [{url: 'http://'}]", "host is missing in URL" },
        { "dns_sd_configs: [{names: [a], type: A}]", "a port is required in DNS-SD configs" },
        { "dns_sd_configs: [{names: [a], type: TXT}]", "invalid DNS-SD records type TXT" },
        { "kubernetes_sd_configs: [{}]",
          "role missing (one of: pod, service, endpoints, endpointslice, node, ingress)" },
        { "kubernetes_sd_configs: [{role: x}]", "unknown Kubernetes SD role \"x\"" },
        { "kubernetes_sd_configs: [{role: pod, basic_auth: {username: a}}]",
          "please provide the 'api_server' URL explicitly" },
        { "kubernetes_sd_configs: [{role: pod, selectors: [{role: ingress}]}]",
          "pod role supports only pod, node selectors" },
        { "kubernetes_sd_configs: [{role: pod, selectors: [{role: pod}, {role: pod}]}]",
          "duplicated selector role: pod" },
        { "consul_sd_configs: [{token: a, authorization: {credentials: b}}]",
          "at most one of consul SD token, authorization, or oauth2" },
        { "inventory_sd_configs: []", "inventory_sd_configs: unknown key" },
        { "dockerswarm_sd_configs: [{host: 'http://a', role: x}]",
          "invalid role x, expected tasks, services, or nodes" },
        { "ec2_sd_configs: [{filters: [{name: a}]}]",
          "EC2 SD configuration filter values cannot be empty" },
        { "aws_sd_configs: [{}]", "unknown AWS SD role \"\"" },
        { "openstack_sd_configs: [{role: instance}]",
          "openstack SD configuration requires a region" },
        { "triton_sd_configs: [{account: a}]", "triton SD configuration requires a dns_suffix" },
        { "nerve_sd_configs: [{servers: [a], paths: [b]}]",
          "nerve SD config paths must begin with '/': b" },
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        assert_rejected(cases[i][0], cases[i][1]);
}

/* The fixture's base directory is /etc/x. The dump also includes defaults. */
static void sd_config_file_names_resolve_against_base_directory(void **state)
{
    (void)state;
    assert_dump_equals(
        "file_sd_configs: [{files: ['a/*.json', /b.yml]}]\n"
        "http_sd_configs: [{url: 'http://a', tls_config: {ca_file: ca}}]\n",
        "file_sd_configs:\n- files:\n  - /etc/x/a/*.json\n  - /b.yml\n  refresh_interval: 5m\n"
        "http_sd_configs:\n- tls_config:\n    ca_file: /etc/x/ca\n    insecure_skip_verify: false\n"
        "  follow_redirects: true\n  enable_http2: true\n  refresh_interval: 1m\n  url: "
        "http://a\n");
}

/* No two table entries share a slot, and each entry reads its own struct. */
static void sd_provider_table_entries_do_not_overlap(void **state)
{
    struct fixture f;
    (void)state;
    assert_true(bind(
        &f, "vultr_sd_configs: [{}, {}]\nlinode_sd_configs: [{}]\nconsul_sd_configs: [{}, {}, {}]\n"
            "static_configs: [{targets: [a:1, b:2], labels: {x: y}}]\n"));

    size_t places = 0;
    for (size_t i = 0; i < DISCOVERY_KINDS_MAX; i++)
        places += f.c.kinds[i].n > 0;
    assert_int_equal(places, 3); /* vultr, linode and consul */
    assert_int_equal(f.c.statics_count, 1);
    assert_int_equal(f.c.statics[0].targets.n, 2);

    release_fixture(&f);
    bool taken[DISCOVERY_KINDS_MAX] = { 0 };
    for (size_t i = 0; i < discovery_configs_bind.fields_count; i++) {
        const struct bind *row = &discovery_configs_bind.fields[i];
        if (row->type == &static_config_bind)
            continue;
        size_t place = (row->offset - offsetof(struct discovery_configs, kinds)) /
                       sizeof(struct discovery_list);
        assert_true(place < DISCOVERY_KINDS_MAX);
        assert_false(taken[place]);
        taken[place] = true;
    }
}

static void zookeeper_sd_config_has_no_warning(void **state)
{
    struct fixture f;
    (void)state;
    assert_true(bind(&f, "nerve_sd_configs: [{servers: [a], paths: [/b]}]\n"));
    assert_int_equal(f.notices.n, 0);
    release_fixture(&f);
}

/* The fixture resolves relative paths against /etc/x. */
static void file_sd_files_of_a_config_are_listed(void **state)
{
    struct fixture f;
    (void)state;
    assert_true(bind(&f, "{vultr_sd_configs: [{}], file_sd_configs: [{files: [a.yml, '/*.yml']}, "
                         "{files: [c.json]}]}"));
    struct str_list all = discovery_configs_target_files(&f.c, &f.arena);
    assert_int_equal(all.n, 3);
    assert_true(str_eq(all.v[0], STR("/etc/x/a.yml")) && str_eq(all.v[1], STR("/*.yml")) &&
                str_eq(all.v[2], STR("/etc/x/c.json")));
    release_fixture(&f);
}

static void note_kind(void *arg, struct str name)
{
    buf_printf(arg, "%.*s ", STR_ARG(name));
}

static void sd_providers_are_listed_by_short_name(void **state)
{
    struct buf all = { 0 };
    (void)state;
    discovery_list_kinds(note_kind, &all);
    assert_true(str_starts(buf_view(&all), STR("aws azure ")));
    assert_true(
        str_ends(buf_view(&all), STR(" scaleway serverset stackit static triton uyuni vultr ")));
    buf_deinit(&all);
}

static void null_sd_config_section_error_has_line_number(void **state)
{
    struct fixture f;
    (void)state;
    assert_false(bind(&f, "vultr_sd_configs:\n- {}\n- ~\n"));
    assert_true(f.err.line == 3);
    assert_true(f.err.column == 0);
    release_fixture(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(null_sd_config_sections_are_rejected),
        cmocka_unit_test(sd_config_validation_matches_prometheus),
        cmocka_unit_test(sd_config_file_names_resolve_against_base_directory),
        cmocka_unit_test(sd_provider_table_entries_do_not_overlap),
        cmocka_unit_test(zookeeper_sd_config_has_no_warning),
        cmocka_unit_test(file_sd_files_of_a_config_are_listed),
        cmocka_unit_test(sd_providers_are_listed_by_short_name),
        cmocka_unit_test(null_sd_config_section_error_has_line_number),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
