/* The parts of the receiver that remote write and OTLP share. They may be used on any thread. */
#ifndef TOCSIN_REMOTE_RECEIVE_RECEIVER_INT_H
#define TOCSIN_REMOTE_RECEIVE_RECEIVER_INT_H

#include "remote/receive.h"

const struct receiver_options *receiver_options_of(const struct receiver *receiver);
struct otlp_totals *receiver_totals_of(struct receiver *receiver);

/* Adds the written counts of a response to the metrics. */
void receiver_count(struct receiver *receiver, const struct write_response *response);

/* Counts the dropped data points of a response, and logs their cause at most once a minute. */
void receiver_report_dropped(struct receiver *receiver, const struct write_response *response,
                             wall_ms now);

#endif
