/* The binding table and validation of the `tracing` section. */
#include "config/tracing_config.h"

#include "model/config_types.h"

static bool client_type_read(struct binding *binding, struct str text, void *out, struct err *err)
{
    (void)binding;
    if (!str_eq(text, STR("http")) && !str_eq(text, STR("grpc")))
        return err_set(err, ERR_INVALID,
                       "expected tracing client type to be to be http or grpc, but got %.*s",
                       STR_ARG(text));
    *(struct str *)out = text;
    return true;
}

static const struct bind_scalar client_type_scalar = {
    .size = sizeof(struct str),
    .parse = client_type_read,
};

static const struct bind header_fields[] = {
    BIND_STRS(struct tracing_header, values, "values", "Values."),
    BIND_STRS(struct tracing_header, secrets, "secrets", "Values that are not shown.",
              .secret = true),
    BIND_STRS(struct tracing_header, files, "files", "Files of values."),
};

static enum bind_result header_read_text(struct binding *binding, const struct yaml_node *node,
                                         void *object, bool *handled)
{
    *handled = node->kind != YAML_MAPPING && node->kind != YAML_SEQUENCE;
    return *handled ? bind_read_str(binding, node, &((struct tracing_header *)object)->text)
                    : BIND_OK;
}

static bool header_emit_text(struct yaml_emitter *e, const void *object)
{
    const struct tracing_header *h = object;
    if (h->text.n)
        yaml_emit_str(e, h->text);
    return h->text.n > 0;
}

static const struct bind_type header_bind =
    BIND_TYPE(struct tracing_header, header_fields, .title = "headers",
              .parse_short = header_read_text, .emit_short = header_emit_text);

#define FIELD(kind_, field_, ...) kind_(struct tracing_config, field_, #field_, __VA_ARGS__)

static const struct bind fields[] = {
    FIELD(BIND_SCALAR, client_type, "grpc or http.", &client_type_scalar, .fallback = "grpc"),
    FIELD(BIND_STR, endpoint, "Endpoint that receives spans.",
          .required = "tracing endpoint must be set"),
    FIELD(BIND_F64, sampling_fraction, "Fraction of traces to sample, from 0 to 1."),
    FIELD(BIND_BOOL, insecure, "No TLS."),
    FIELD(BIND_POINTER, tls_config, "TLS settings.", &http_tls_config_bind),
    FIELD(BIND_MAP, headers, "Additional headers.", &header_bind),
    FIELD(BIND_STR, compression, "gzip."),
    BIND_SCALAR(struct tracing_config, timeout_ms, "timeout", "Timeout of one export.",
                &duration_scalar),
};

static bool check(struct binding *binding, void *object, struct err *err)
{
    const struct tracing_config *tracing = object;
    (void)binding;
    for (size_t i = 0; i < tracing->headers_count; i++) {
        struct str name = tracing->headers[i].name;

        /* Only headers in Prometheus's form, a plain string, have restricted names. */
        if (tracing->headers[i].text.n && str_eq_nocase(name, STR("authorization")))
            return err_set_key(err, "headers",
                               "custom authorization header configuration is not yet supported");
        if (tracing->headers[i].text.n && http_export_header_is_reserved(name))
            return err_set_key(err, "headers", "%.*s is a reserved header. It must not be changed",
                               STR_ARG(name));
    }

    if (tracing->compression.n && !str_eq(tracing->compression, STR("gzip")))
        return err_set_key(err, "compression",
                           "invalid compression type %.*s provided, valid options: gzip",
                           STR_ARG(tracing->compression));
    return true;
}

const struct bind_type tracing_config_bind =
    BIND_TYPE(struct tracing_config, fields, .title = "tracing", .check = check,
              .line_offset = offsetof(struct tracing_config, line));
