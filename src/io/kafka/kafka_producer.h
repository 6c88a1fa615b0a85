/* Produces messages to one Kafka topic with librdkafka. The library is loaded when the first
 * producer opens, so it is not needed otherwise. Its options are documented in its
 * CONFIGURATION.md.
 *
 * Use a producer on the thread that opened it. */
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
    int64_t messages_max;              /* The queue limit, or 0 for 1024. */
    const struct http_tls_config *tls; /* NULL: plain text */

    /* Called on a librdkafka thread for a message that was not delivered. category is "timeout",
     * "network", "broker" or "unknown". */
    void (*failed)(void *arg, struct str category, struct str why);
    void *arg;
};
struct kafka_producer;

/* Creates a producer and copies the options. Returns NULL and sets err if the library is missing or
 * rejects an option. Unreachable brokers are not an error. */
MUST_CHECK struct kafka_producer *kafka_producer_open(const struct kafka_producer_options *options,
                                                      struct err *err);

/* Returns whether the TLS files have changed and are valid. The producer cannot use them, so the
 * caller should replace it. tls is the option that it was opened with. This function blocks. */
bool kafka_producer_is_outdated(struct kafka_producer *producer, const struct http_tls_config *tls);

/* Queues a copy of the message. Returns false if the queue is full. */
bool kafka_producer_send(struct kafka_producer *producer, struct str key, struct str value);

/* Waits up to wait_ms for queued messages, discards the rest and frees producer, which may be
 * NULL. */
void kafka_producer_close(struct kafka_producer *producer, int wait_ms);

#endif
