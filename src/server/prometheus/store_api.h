/* StoreAPI over the store of this server, on --grpc-address: Thanos's queriers see it as a sidecar.
 *
 * Thread: main. */
#ifndef TOCSIN_SERVER_PROMETHEUS_STORE_API_H
#define TOCSIN_SERVER_PROMETHEUS_STORE_API_H

#include "base/fs.h"
#include "server/api/v1.h"
#include "server/lifecycle/crash_loop.h"
#include "server/lifecycle/process.h"
#include "server/options/options.h"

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
