/* Fuzzes the query requests and responses between a ruler and a querier, over HTTP and gRPC. Also
 * fuzzes the ruler's files: rules with their strategies, and its YAML inputs. */
#include "rules/rule_file.h"
#include "thanos/query_message.h"
#include "thanos/query_response.h"
#include "thanos/ruler_config.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

static void read_ruler_inputs(struct arena *a, struct str text)
{
    const struct ruler_input input = { STR("input"), text };
    const struct ruler_config rulers[] = {
        { .alertmanagers = input },
        { .alert_relabel = input },
        { .remote_write = input },
    };
    struct yaml_doc doc = { 0 };
    struct ruler_peers_list queriers;
    struct err err = { 0 };
    for (size_t i = 0; i < ARRAY_LEN(rulers); i++)
        config_release(ruler_config_build(&rulers[i], &err));
    (void)!ruler_queriers_read(a, &doc, text, &queriers, &err);
    yaml_doc_deinit(&doc);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n)
{
    const struct str text = str_of((const char *)data, n);
    const struct rule_file_options options = { .of_ruler = true };
    struct rule_elements found;
    struct query_instant_result by_grpc = { 0 };
    struct query_request request;
    struct str_list warnings;
    struct rule_file f;
    struct arena a;
    struct err err;
    arena_init(&a, ARENA_NO_LIMIT);
    (void)!query_response_read(&a, text, &found, &warnings, &err);
    (void)!query_instant_result_read(&a, text, &by_grpc, &err);
    (void)!query_request_read(&a, n & 1, text, &request, &err);
    read_ruler_inputs(&a, text);
    (void)!rule_file_parse(&f, text, &options);
    rule_file_deinit(&f);
    arena_deinit(&a);
    return 0;
}
