/* StoreAPI over the store of this server, on --grpc-address: Thanos's queriers see it as a sidecar.
 *
 * Thread: main. */
#ifndef TOCSIN_PROMETHEUS_STORE_API_H
#define TOCSIN_PROMETHEUS_STORE_API_H

#include "api/v1.h"
#include "base/fs.h"
#include "process/options.h"
#include "process/process.h"
#include "process/protection.h"

/* As the one replica label of a request: series are answered as they are stored, where else external labels would replace their own. */
#define STORE_API_AS_STORED "__external__"

struct store_api {
    const struct process *process;
    struct api_v1 *api; /* whose `local` is answered with: what is here, without what others have */
    const struct protection *protection;
    struct store_server *server; /* for store_server_stop(); NULL: no address is given */
};
MUST_CHECK bool store_api_check(const struct options *flags, struct fs *fs,
                                struct err *err); /* its certificates */
MUST_CHECK bool store_api_start(struct store_api *s,
                                struct err *err); /* all but `server` is filled */

#endif
