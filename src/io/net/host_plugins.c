/* Disables NSS modules and OpenSSL's configuration file. Builds that use the host's libraries do so
 * too, so that they behave like a release. */
#include "io/net/host_plugins.h"

#include "base/buf.h"
#include "base/fs.h"
#include "io/os/fs_posix.h"

#include <nss.h>
#include <openssl/crypto.h>

enum { NSSWITCH_BYTES_MAX = 64 * 1024 };

/* Returns whether the hosts line of nsswitch.conf(5) has the source dns before files. */
static bool prefers_dns(struct str text)
{
    for (struct str line; str_split(&text, '\n', &line);) {
        line = str_trim(str_sub(line, 0, str_find_byte(line, '#')));
        if (!str_starts(line, STR("hosts:")))
            continue;

        const struct str earlier = str_sub(line, 0, str_find(line, STR("files")));
        return str_contains(earlier, STR(" dns")) || str_contains(earlier, STR("\tdns"));
    }
    return false;
}

void host_plugins_disable(void)
{
    struct buf text = { 0 };
    struct err ignored = { 0 };
    const bool dns_first =
        fs_read_file(fs_posix(), STR("/etc/nsswitch.conf"), NSSWITCH_BYTES_MAX, &text, &ignored) &&
        prefers_dns(buf_view(&text));
    buf_deinit(&text);

    /* Despite its name, this function is part of glibc's public interface. */
    __nss_configure_lookup("hosts", dns_first ? "dns files" : "files dns");
    __nss_configure_lookup("passwd", "files");
    __nss_configure_lookup("services", "files");

    /* The first call decides, so libcurl's later request to load the file has no effect. */
    OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG, NULL);
}
