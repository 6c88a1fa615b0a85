/* Publishes messages to a Kafka topic. Loads librdkafka at run time and translates the producer
 * options into its configuration.
 *
 * librdkafka does not expose its SSL_CTX, but reports each certificate that OpenSSL examines during
 * the handshake. The producer collects the issuers and lets tls_verify() decide about the leaf. */
#include "io/kafka/kafka_producer.h"

#include "base/buf.h"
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

static void load_library(void)
{
    void *lib = dlopen("librdkafka.so.1", RTLD_NOW | RTLD_LOCAL);
    const char *why = lib ? NULL : dlerror();
#define X(name)                                                                                    \
    if (!why && !(*(void **)&rd.name = dlsym(lib, "rd_kafka_" #name)))                             \
        why = "it has no rd_kafka_" #name;
    FUNCTIONS(X)
#undef X
    if (why)
        (void)snprintf(load_error, sizeof load_error, "%s", why);
}

/* ---- options ---- */

struct setup {
    rd_kafka_conf_t *conf;
    struct err *err;
    bool ok;
};

static void set_option(struct setup *s, const char *key, struct str value)
{
    char why[256];
    struct buf z = { 0 };
    buf_printf(&z, "%.*s", STR_ARG(value));
    buf_byte(&z, '\0');
    if (s->ok && value.n && rd.conf_set(s->conf, key, z.p, why, sizeof why) != RD_KAFKA_CONF_OK)
        s->ok = err_set(s->err, ERR_INVALID, "kafka: %s", why);
    tls_wipe(&z); /* The value may be a private key. */
}

static void set_all(struct setup *s, const struct kafka_producer_options *o)
{
    struct buf text = { 0 };
    for (size_t i = 0; i < o->brokers.n; i++)
        buf_printf(&text, "%s%.*s", i ? "," : "", STR_ARG(o->brokers.v[i]));
    set_option(s, "bootstrap.servers", buf_view(&text));
    buf_reset(&text);
    buf_i64(&text, o->messages_max > 0 ? o->messages_max : 1024);
    set_option(s, "queue.buffering.max.messages", buf_view(&text));
    buf_deinit(&text);
    set_option(s, "client.id", o->client_id.n ? o->client_id : STR("alertmanager"));
    set_option(s, "acks",
               str_eq(o->acks, STR("all"))    ? STR("all")
               : str_eq(o->acks, STR("none")) ? STR("0")
                                              : STR("1"));
    set_option(s, "compression.codec", o->compression);
    set_option(s, "log_level", STR("0"));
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
     * They are not trusted, so it is harmless that all brokers share them. */
    pthread_mutex_t issuers_lock;
    struct buf issuers[ISSUERS_MAX];
    size_t next_issuer;
};

static struct str category_of(rd_kafka_resp_err_t e)
{
    if (e == RD_KAFKA_RESP_ERR__MSG_TIMED_OUT || e == RD_KAFKA_RESP_ERR__TIMED_OUT ||
        e == RD_KAFKA_RESP_ERR__PURGE_QUEUE)
        return STR("timeout");
    if (e == RD_KAFKA_RESP_ERR__TRANSPORT || e == RD_KAFKA_RESP_ERR__ALL_BROKERS_DOWN ||
        e == RD_KAFKA_RESP_ERR__RESOLVE)
        return STR("network");
    return e > 0 ? STR("broker") : STR("unknown"); /* Error codes from brokers are positive. */
}

static void on_event(rd_kafka_t *client, rd_kafka_event_t *event, void *opaque)
{
    const struct kafka_producer *p = opaque;
    const rd_kafka_message_t *m;
    (void)client;
    if (rd.event_type(event) == RD_KAFKA_EVENT_ERROR &&
        rd.event_error(event) == RD_KAFKA_RESP_ERR__ALL_BROKERS_DOWN)
        log_warn("All Kafka brokers are unreachable, queueing messages",
                 LOG_CSTR("topic", p->topic_name.p));
    while (rd.event_type(event) == RD_KAFKA_EVENT_DR && (m = rd.event_message_next(event)) != NULL)
        if (m->err)
            p->failed(p->arg, category_of(m->err), str_c(rd.err2str(m->err)));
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

bool kafka_producer_send(struct kafka_producer *p, struct str key, struct str value)
{
    return rd.produce(p->topic, RD_KAFKA_PARTITION_UA, RD_KAFKA_MSG_F_COPY,
                      (void *)(uintptr_t)value.p, value.n, key.p, key.n, NULL) == 0;
}

/* ---- TLS ---- */

static void remember_issuer(struct kafka_producer *p, struct str der)
{
    for (size_t i = 0; i < ISSUERS_MAX; i++)
        if (str_eq(buf_view(&p->issuers[i]), der))
            return;

    struct buf *oldest = &p->issuers[p->next_issuer++ % ISSUERS_MAX];
    buf_reset(oldest);
    buf_str(oldest, der);
}

static bool verify_broker(struct kafka_producer *p, struct str broker, struct str leaf,
                          struct err *err)
{
    struct str certificates[1 + ISSUERS_MAX] = { leaf };
    size_t n = 1;
    for (size_t i = 0; i < ISSUERS_MAX; i++)
        if (p->issuers[i].n > 0)
            certificates[n++] = buf_view(&p->issuers[i]);

    struct str host = str_sub(broker, 0, str_rfind_byte(broker, ':'));
    return tls_client_verify_der(p->tls, host, certificates, n, err);
}

/* Called on a broker's thread, from the root to the leaf, which has depth 0. Returns 1 to continue
 * the handshake. */
static int on_certificate(rd_kafka_t *client, const char *broker, int32_t id, int *x509_error,
                          int depth, const char *der, size_t size, char *why, size_t why_size,
                          void *opaque)
{
    struct kafka_producer *p = opaque;
    struct err err = { 0 };
    (void)client, (void)id;

    /* A malformed issuer is left out, because it would fail the handshakes of all brokers. */
    X509 *issuer = depth > 0 ? tls_certificate_parse(str_of(der, size)) : NULL;
    pthread_mutex_lock(&p->issuers_lock);
    if (issuer)
        remember_issuer(p, str_of(der, size));
    bool ok = depth > 0 || verify_broker(p, str_c(broker), str_of(der, size), &err);
    pthread_mutex_unlock(&p->issuers_lock);
    X509_free(issuer);

    *x509_error = ok ? X509_V_OK : X509_V_ERR_CERT_REJECTED;
    (void)snprintf(why, why_size, "%s", err.text);
    return ok;
}

static void set_tls(struct setup *s, struct kafka_producer *p, const struct http_tls_config *config)
{
    if (!s->ok)
        return;
    if (!(p->tls = tls_client_load(config, fs_posix(), s->err))) {
        s->ok = err_wrap(s->err, "kafka");
        return;
    }

    if (config->min_version != HTTP_TLS_DEFAULT || config->max_version != HTTP_TLS_DEFAULT)
        log_warn("The TLS settings min_version and max_version have no effect on a Kafka output",
                 LOG_CSTR("topic", p->topic_name.p));

    struct buf cert = { 0 }, key = { 0 };
    if (tls_client_write_key_pair(p->tls, &cert, &key)) {
        /* librdkafka 2.0 reads intermediates only from a file. */
        if (config->cert.n == 0)
            set_option(s, "ssl.certificate.location", config->cert_file);
        else
            set_option(s, "ssl.certificate.pem", buf_view(&cert));
        set_option(s, "ssl.key.pem", buf_view(&key));
    }
    buf_deinit(&cert);
    tls_wipe(&key);

    /* on_certificate() checks the name, and also implements insecure_skip_verify. */
    set_option(s, "security.protocol", STR("ssl"));
    set_option(s, "ssl.endpoint.identification.algorithm", STR("none"));
    if (s->ok && rd.conf_set_ssl_cert_verify_cb(s->conf, on_certificate) != RD_KAFKA_CONF_OK)
        s->ok = err_set(s->err, ERR_INVALID, "kafka: librdkafka was built without TLS");
}

/* ---- Lifecycle ---- */

static void producer_free(struct kafka_producer *p)
{
    tls_client_release(p->tls);
    for (size_t i = 0; i < ISSUERS_MAX; i++)
        buf_deinit(&p->issuers[i]);
    pthread_mutex_destroy(&p->issuers_lock);
    buf_deinit(&p->topic_name);
    mem_free(p);
}

struct kafka_producer *kafka_producer_open(const struct kafka_producer_options *o, struct err *err)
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

    struct setup s = { rd.conf_new(), err, true };
    struct kafka_producer *p = MEM_NEW(struct kafka_producer);
    *p = (struct kafka_producer){ .failed = o->failed, .arg = o->arg };
    buf_printf(&p->topic_name, "%.*s", STR_ARG(o->topic));
    buf_byte(&p->topic_name, '\0');
    pthread_mutex_init(&p->issuers_lock, NULL);
    set_all(&s, o);
    if (o->tls)
        set_tls(&s, p, o->tls);
    rd.conf_set_opaque(s.conf, p);
    rd.conf_set_events(s.conf, RD_KAFKA_EVENT_DR | RD_KAFKA_EVENT_ERROR);
    rd.conf_set_background_event_cb(s.conf, on_event);
    p->client = s.ok ? rd.new(RD_KAFKA_PRODUCER, s.conf, why, sizeof why) : NULL;

    if (!p->client) {
        rd.conf_destroy(s.conf);
        producer_free(p);
        if (s.ok)
            (void)err_set(err, ERR_INVALID, "kafka: %s", why);
        return NULL;
    }

    use_background_queue(p->client);
    p->topic = rd.topic_new(p->client, p->topic_name.p, NULL);
    if (!p->topic) {
        rd.destroy(p->client);
        producer_free(p);
        (void)err_set(err, ERR_INVALID, "kafka: invalid topic name");
        return NULL;
    }
    return p;
}

void kafka_producer_close(struct kafka_producer *p, int wait_ms)
{
    if (!p)
        return;
    if (rd.flush(p->client, wait_ms) != 0) {
        (void)rd.purge(p->client, RD_KAFKA_PURGE_F_QUEUE | RD_KAFKA_PURGE_F_INFLIGHT |
                                      RD_KAFKA_PURGE_F_NON_BLOCKING);
        (void)rd.flush(p->client, 1000);
    }
    rd.topic_destroy(p->topic);
    rd.destroy(p->client);
    producer_free(p);
}
