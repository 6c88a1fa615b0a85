/* Messages to one topic of Kafka. librdkafka does the work; it is loaded when the first producer opens, so that who has no Kafka
 * needs no library for it.
 *
 * Thread: the opener's; `failed` is called on a thread of librdkafka. Options: github.com/confluentinc/librdkafka CONFIGURATION.md. */
#ifndef TOCSIN_IO_KAFKA_KAFKA_PRODUCER_H
#define TOCSIN_IO_KAFKA_KAFKA_PRODUCER_H

#include "base/err.h"
#include "base/str.h"
#include "io/http/client_config.h"

#include <stdbool.h>
#include <stdint.h>

struct kafka_producer_options {
    struct str_list brokers; /* "host:port" */
    struct str topic;
    struct str client_id;              /* empty: "alertmanager" */
    struct str acks;                   /* "none", "leader", "all"; empty: "leader" */
    struct str compression;            /* "none", "gzip", "snappy", "lz4", "zstd"; empty: "none" */
    int64_t messages_max;              /* that may wait; 0: 1024 */
    const struct http_tls_config *tls; /* NULL: plain text */
    void (*failed)(
        void *arg, struct str category,
        struct str why); /* a message was not taken: "timeout", "network", "broker", "unknown" */
    void *arg;
};
struct kafka_producer;
/* NULL: the library is not there, or refuses an option. Brokers that do not answer are no error. Copies what it needs. */
MUST_CHECK struct kafka_producer *kafka_producer_open(const struct kafka_producer_options *o,
                                                      struct err *err);
/* Queues a copy; false: too many wait. */
bool kafka_producer_send(struct kafka_producer *p, struct str key, struct str value);
/* Waits so long for what is queued, then gives the rest up. NULL is fine. */
void kafka_producer_close(struct kafka_producer *p, int wait_ms);

#endif
