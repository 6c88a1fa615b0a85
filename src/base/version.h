/* Which releases of the peers this is to clients: versionInfo, build_info, User-Agent, and what tocsinctl expects of a server. */
#ifndef TOCSIN_BASE_VERSION_H
#define TOCSIN_BASE_VERSION_H

#define VERSION_OF_ALERTMANAGER "0.34.0"
#define VERSION_OF_PROMETHEUS   "3.14.0"

/* The processor by Go's name for it. */
#if defined(__x86_64__)
#define VERSION_ARCH "amd64"
#elif defined(__aarch64__)
#define VERSION_ARCH "arm64"
#else
#define VERSION_ARCH "unknown"
#endif

#endif
