/* The report of a test notification to one integration: its rendered fields, its requests and their
 * responses, with secrets redacted.
 *
 * The I/O driver calls the test_report_*() functions while it runs the attempt in a sender process.
 * The results are then copied into the submitter's report in the main process. */
#ifndef TOCSIN_NOTIFY_TEST_REPORT_H
#define TOCSIN_NOTIFY_TEST_REPORT_H

#include "base/json/writer.h"
#include "base/map.h"
#include "notify/receiver.h"

/* Longer texts are truncated after redaction. */
#define TEST_REPORT_TEXT_BYTES_MAX (64 * 1024)

struct test_exchange {
    struct str method, url, body;
    int status; /* 0 without an HTTP response. */
    struct str response;
};

struct test_report {
    /* Inputs. */
    struct arena *arena; /* Holds the results. The submitter must not use it until `done`. */
    bool preview;        /* Stop before the first request. */
    void (*done)(struct test_report *report); /* Called exactly once. */
    void *arg;

    /* Results. */
    bool ok;            /* The configured message was sent or rendered without a fault. */
    bool is_substitute; /* A substitute was instead. The fields are then its own. */
    struct str error, template_error;
    struct str_pair *fields;
    size_t fields_count, fields_capacity;
    struct test_exchange *exchanges;
    size_t exchanges_count, exchanges_capacity;

    /* The texts that test_report_end() redacts. */
    struct str *secrets;
    size_t secrets_count, secrets_capacity;
    struct map64 fragments; /* The set of their fragments. test_report_end() frees it. */
};

/* Renders the integration's template fields and collects its secrets. Call it before the first
 * step of each message, after the attempt's files were read. For a preview, it replaces the
 * attempt's secrets with placeholders instead. */
void test_report_begin(struct test_report *report, struct send_attempt *attempt);

/* Records a request that step() produced. Returns false and sets err if it is an email that cannot
 * be rendered. */
MUST_CHECK bool test_report_request(struct test_report *report, const struct send_request *request,
                                    struct err *err);

/* Adds a copy of a secret to the texts that test_report_end() redacts. */
void test_report_secret(struct test_report *report, struct str secret);

/* Records the response to the last request. */
void test_report_response(struct test_report *report, const struct send_response *response);

/* Records the outcome, redacts all texts and calls report->done. */
void test_report_end(struct test_report *report, const struct send_attempt *attempt,
                     enum send_outcome outcome, const struct err *err);

/* Writes the results as members of an open JSON object. It may be called on any thread after
 * `done`. */
void test_report_write(const struct test_report *report, struct json_writer *writer);

#endif
