/* Reads the settings of a profile from the shared AWS files, ~/.aws/credentials and ~/.aws/config.
 * The format is that of the AWS SDKs and Tools Reference Guide. The code that reads the files
 * limits each to AUTH_DOCUMENT_BYTES_MAX. The function may be called on any thread. */
#ifndef TOCSIN_IO_AUTH_AWS_PROFILE_H
#define TOCSIN_IO_AUTH_AWS_PROFILE_H

#include "base/str.h"

struct aws_profile {
    struct str name;
    struct str credentials_text, config_text; /* The content of both files. Either may be empty. */
};

/* Returns the value of a setting, which points into one of the texts, or an empty string. The
 * credentials file takes precedence. Malformed lines are ignored. */
struct str aws_profile_get(const struct aws_profile *profile, const char *key);

#endif
