/* Publishes messages to a Kafka topic. Loads librdkafka at run time and translates the producer
 * options into its configuration.
 *
 * librdkafka does not expose its SSL_CTX, but reports each certificate that OpenSSL examines during
 * the handshake. The producer collects the issuers and lets tls_verify() decide about the leaf. */
#include "io/kafka/kafka_producer.h"

#include "base/buf.h"
#include "base/lock.h"
#include "base/log.h"
#include "base/mem.h"
#include "io/net/tls_client.h"
#include "io/net/tls_pem.h"
#include "io/os/fs_posix.h"

#include <dlfcn.h>
#include <librdkafka/rdkafka.h>
#include <pthread.h>

/* ---- the library ---- */

#define FUNCTIONS(X)                                                                               \
    X(conf_new)                                                                                    \
    X(conf_destroy)                                                                                \
    X(conf_set)                                                                                    \
    X(conf_set_opaque)                                                                             \
    X(conf_set_ssl_cert_verify_cb)                                                                 \
    X(conf_set_events)                                                                             \
    X(conf_set_background_event_cb)                                                                \
    X(new)                                                                                         \
    X(destroy)                                                                                     \
    X(topic_new)                                                                                   \
    X(topic_destroy)                                                                               \
    X(produce)                                                                                     \
    X(flush)                                                                                       \
    X(purge)                                                                                       \
    X(err2str)                                                                                     \
    X(event_type)                                                                                  \
    X(event_error)                                                                                 \
    X(event_message_next)                                                                          \
    X(event_destroy) X(queue_get_main) X(queue_get_background) X(queue_forward) X(queue_destroy)

static struct {
#define X(name) __typeof__(rd_kafka_##name) *name;
    FUNCTIONS(X)
#undef X
} rd;
static char load_error[256];

/* librdkafka initializes Cyrus SASL if it was built with it, and that loads all of the host's SASL
 * plugins. None is needed, and they may not match the libraries that a release bundles. */
static void disable_sasl_plugins(void *lib)
{
    enum { SASL_PATH_TYPE_PLUGIN = 0 }; /* As Cyrus SASL defines it. */
    char nowhere[] = "/dev/null";
    int (*set_path)(int type, char *path);
    *(void **)&set_path = dlsym(lib, "sasl_set_path");
    if (set_path)
        set_path(SASL_PATH_TYPE_PLUGIN, nowhere);
}

static void load_library(void)
{
    void *lib = dlopen("librdkafka.so.1", RTLD_NOW | RTLD_LOCAL);
    const char *why = lib ? NULL : dlerror();
#define X(name)                                                                                    \
    if (!why) {                                                                                    \
        *(void **)&rd.name = dlsym(lib, "rd_kafka_" #name);                                        \
        if (!rd.name)                                                                              \
            why = "it has no rd_kafka_" #name;                                                     \
    }
    FUNCTIONS(X)
#undef X
    if (why)
        (void)snprintf(load_error, sizeof load_error, "%s", why);
    else
        disable_sasl_plugins(lib);
}

/* ---- options ---- */

enum { MESSAGES_MAX_DEFAULT = 1024, PURGE_WAIT_MS = 1000 };

/* A configuration under construction. After the first error, further options are ignored. */
struct setup {
    rd_kafka_conf_t *conf;
    struct err *err;
    bool ok;
};

static void set_option(struct setup *setup, const char *key, struct str value)
{
    char why[256];
    struct buf terminated = { 0 };
    buf_printf(&terminated, "%.*s", STR_ARG(value));
    buf_byte(&terminated, '\0');
    if (setup->ok && value.n &&
        rd.conf_set(setup->conf, key, terminated.p, why, sizeof why) != RD_KAFKA_CONF_OK)
        setup->ok = err_set(setup->err, ERR_INVALID, "kafka: %s", why);
    tls_wipe(&terminated); /* The value may be a private key. */
}

/* Translates the acks option. The numbers are those of the brokers that must acknowledge. */
static struct str acks_setting(struct str acks)
{
    if (str_eq(acks, STR("all")))
        return acks;
    return str_eq(acks, STR("none")) ? STR("0") : STR("1");
}

static void set_producer_options(struct setup *setup, const struct kafka_producer_options *options)
{
    struct buf text = { 0 };
    buf_join(&text, options->brokers, ",");
    set_option(setup, "bootstrap.servers", buf_view(&text));
    buf_reset(&text);
    buf_i64(&text, options->messages_max > 0 ? options->messages_max : MESSAGES_MAX_DEFAULT);
    set_option(setup, "queue.buffering.max.messages", buf_view(&text));
    buf_deinit(&text);
    set_option(setup, "client.id", options->client_id.n ? options->client_id : STR("alertmanager"));
    set_option(setup, "acks", acks_setting(options->acks));
    set_option(setup, "compression.codec", options->compression);
    set_option(setup, "log_level", STR("0"));
}

/* ---- messages ---- */

enum { ISSUERS_MAX = 16 };

struct kafka_producer {
    rd_kafka_t *client;
    rd_kafka_topic_t *topic;
    struct buf topic_name; /* ends with a NUL */
    void (*failed)(void *arg, struct str category, struct str why);
    void *arg;

    struct tls_client *tls; /* NULL for plain text. */

    /* The lock protects the issuers that brokers have sent recently, and the next one to replace.
     * They are not trusted, so it is harmless that all brokers share them. Rank 9. */
    struct mutex issuers_lock;
    struct buf issuers[ISSUERS_MAX];
    size_t next_issuer;
};

static struct str category_of(rd_kafka_resp_err_t error)
{
    if (error == RD_KAFKA_RESP_ERR__MSG_TIMED_OUT || error == RD_KAFKA_RESP_ERR__TIMED_OUT ||
        error == RD_KAFKA_RESP_ERR__PURGE_QUEUE)
        return STR("timeout");
    if (error == RD_KAFKA_RESP_ERR__TRANSPORT || error == RD_KAFKA_RESP_ERR__ALL_BROKERS_DOWN ||
        error == RD_KAFKA_RESP_ERR__RESOLVE)
        return STR("network");
    return error > 0 ? STR("broker") : STR("unknown"); /* Error codes from brokers are positive. */
}

static void on_event(rd_kafka_t *client, rd_kafka_event_t *event, void *opaque)
{
    const struct kafka_producer *producer = opaque;
    const rd_kafka_message_t *message;
    (void)client;
    if (rd.event_type(event) == RD_KAFKA_EVENT_ERROR &&
        rd.event_error(event) == RD_KAFKA_RESP_ERR__ALL_BROKERS_DOWN)
        log_warn("All Kafka brokers are unreachable, queueing messages",
                 LOG_CSTR("topic", producer->topic_name.p));
    while (rd.event_type(event) == RD_KAFKA_EVENT_DR &&
           (message = rd.event_message_next(event)) != NULL)
        if (message->err)
            producer->failed(producer->arg, category_of(message->err),
                             str_c(rd.err2str(message->err)));
    rd.event_destroy(event);
}

/* Routes delivery reports to librdkafka's background thread, so that no polling is needed. */
static void use_background_queue(rd_kafka_t *client)
{
    rd_kafka_queue_t *events = rd.queue_get_main(client),
                     *background = rd.queue_get_background(client);
    rd.queue_forward(events, background);
    rd.queue_destroy(background);
    rd.queue_destroy(events);
}

bool kafka_producer_send(struct kafka_producer *producer, struct str key, struct str value)
{
    return rd.produce(producer->topic, RD_KAFKA_PARTITION_UA, RD_KAFKA_MSG_F_COPY,
                      discard_const(value.p), value.n, key.p, key.n, NULL) == 0;
}

/* ---- TLS ---- */

static void remember_issuer(struct kafka_producer *producer, struct str der)
{
    for (size_t i = 0; i < ISSUERS_MAX; i++)
        if (str_eq(buf_view(&producer->issuers[i]), der))
            return;

    struct buf *oldest = &producer->issuers[producer->next_issuer++ % ISSUERS_MAX];
    buf_reset(oldest);
    buf_str(oldest, der);
}

static bool verify_broker(struct kafka_producer *producer, struct str broker, struct str leaf,
                          struct err *err)
{
    struct str certificates[1 + ISSUERS_MAX] = { leaf };
    size_t n = 1;
    for (size_t i = 0; i < ISSUERS_MAX; i++)
        if (producer->issuers[i].n > 0)
            certificates[n++] = buf_view(&producer->issuers[i]);

    struct str host = str_sub(broker, 0, str_rfind_byte(broker, ':'));
    return tls_client_verify_der(producer->tls, host, certificates, n, err);
}

/* Called on a broker's thread, from the root to the leaf, which has depth 0. Returns 1 to continue
 * the handshake. */
static int on_certificate(rd_kafka_t *client, const char *broker, int32_t id, int *x509_error,
                          int depth, const char *der, size_t size, char *why, size_t why_size,
                          void *opaque)
{
    struct kafka_producer *producer = opaque;
    struct err err = { 0 };
    (void)client;
    (void)id;

    /* A malformed issuer is left out, because it would fail the handshakes of all brokers. */
    X509 *issuer = depth > 0 ? tls_certificate_parse(str_of(der, size)) : NULL;
    mutex_lock(&producer->issuers_lock);
    if (issuer)
        remember_issuer(producer, str_of(der, size));
    bool ok = depth > 0 || verify_broker(producer, str_c(broker), str_of(der, size), &err);
    mutex_unlock(&producer->issuers_lock);
    X509_free(issuer);

    *x509_error = ok ? X509_V_OK : X509_V_ERR_CERT_REJECTED;
    (void)snprintf(why, why_size, "%s", err.text);
    return ok;
}

static void set_tls(struct setup *setup, struct kafka_producer *producer,
                    const struct http_tls_config *config)
{
    if (!setup->ok)
        return;
    producer->tls = tls_client_load(config, fs_posix(), setup->err);
    if (!producer->tls) {
        setup->ok = err_wrap(setup->err, "kafka");
        return;
    }

    if (config->min_version != HTTP_TLS_DEFAULT || config->max_version != HTTP_TLS_DEFAULT)
        log_warn("The TLS settings min_version and max_version have no effect on a Kafka output",
                 LOG_CSTR("topic", producer->topic_name.p));

    struct buf cert = { 0 }, key = { 0 };
    if (tls_client_write_key_pair(producer->tls, &cert, &key)) {
        /* librdkafka 2.0 reads intermediates only from a file. */
        if (config->cert.n == 0)
            set_option(setup, "ssl.certificate.location", config->cert_file);
        else
            set_option(setup, "ssl.certificate.pem", buf_view(&cert));
        set_option(setup, "ssl.key.pem", buf_view(&key));
    }
    buf_deinit(&cert);
    tls_wipe(&key);

    /* on_certificate() checks the name, and also implements insecure_skip_verify. */
    set_option(setup, "security.protocol", STR("ssl"));
    set_option(setup, "ssl.endpoint.identification.algorithm", STR("none"));
    if (setup->ok &&
        rd.conf_set_ssl_cert_verify_cb(setup->conf, on_certificate) != RD_KAFKA_CONF_OK)
        setup->ok = err_set(setup->err, ERR_INVALID, "kafka: librdkafka was built without TLS");
}

bool kafka_producer_is_outdated(struct kafka_producer *producer, const struct http_tls_config *tls)
{
    struct tls_client *loaded = tls ? tls_client_reload(producer->tls, tls) : NULL;
    const bool is_outdated = loaded != NULL;
    tls_client_release(loaded);
    return is_outdated;
}

/* ---- Lifecycle ---- */

static void producer_free(struct kafka_producer *producer)
{
    tls_client_release(producer->tls);
    for (size_t i = 0; i < ISSUERS_MAX; i++)
        buf_deinit(&producer->issuers[i]);
    mutex_deinit(&producer->issuers_lock);
    buf_deinit(&producer->topic_name);
    mem_free(producer);
}

struct kafka_producer *kafka_producer_open(const struct kafka_producer_options *options,
                                           struct err *err)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    char why[256] = "";
    pthread_once(&once, load_library);
    if (load_error[0]) {
        (void)err_set(err, ERR_IO,
                      "kafka: librdkafka (Debian's package librdkafka1) can't be loaded: %s",
                      load_error);
        return NULL;
    }

    struct setup setup = { rd.conf_new(), err, true };
    struct kafka_producer *producer = MEM_NEW(struct kafka_producer);
    *producer = (struct kafka_producer){ .failed = options->failed, .arg = options->arg };
    buf_printf(&producer->topic_name, "%.*s", STR_ARG(options->topic));
    buf_byte(&producer->topic_name, '\0');
    mutex_init(&producer->issuers_lock);
    set_producer_options(&setup, options);
    if (options->tls)
        set_tls(&setup, producer, options->tls);
    rd.conf_set_opaque(setup.conf, producer);
    rd.conf_set_events(setup.conf, RD_KAFKA_EVENT_DR | RD_KAFKA_EVENT_ERROR);
    rd.conf_set_background_event_cb(setup.conf, on_event);
    producer->client = setup.ok ? rd.new(RD_KAFKA_PRODUCER, setup.conf, why, sizeof why) : NULL;

    if (!producer->client) {
        rd.conf_destroy(setup.conf);
        producer_free(producer);
        if (setup.ok)
            (void)err_set(err, ERR_INVALID, "kafka: %s", why);
        return NULL;
    }

    use_background_queue(producer->client);
    producer->topic = rd.topic_new(producer->client, producer->topic_name.p, NULL);
    if (!producer->topic) {
        rd.destroy(producer->client);
        producer_free(producer);
        (void)err_set(err, ERR_INVALID, "kafka: invalid topic name");
        return NULL;
    }
    return producer;
}

void kafka_producer_close(struct kafka_producer *producer, int wait_ms)
{
    if (!producer)
        return;
    if (rd.flush(producer->client, wait_ms) != 0) {
        (void)rd.purge(producer->client, RD_KAFKA_PURGE_F_QUEUE | RD_KAFKA_PURGE_F_INFLIGHT |
                                             RD_KAFKA_PURGE_F_NON_BLOCKING);
        (void)rd.flush(producer->client, PURGE_WAIT_MS);
    }
    rd.topic_destroy(producer->topic);
    rd.destroy(producer->client);
    producer_free(producer);
}
