/* The subcommand `cert renew`, which replaces the certificate in the files of `init`. It contacts
 * no host. */
#include "cmd/tocsinctl/init/init_int.h"

#include "cmd/tocsinctl/commands_int.h"
#include "io/net/tls_issue.h"

#define NEW_CA_HINT                                                                                \
    "--new-ca replaces the CA. All browsers and clients must then trust the new secrets/ca.crt."

struct renew_flags {
    struct str directory;
    struct str_list added_names;
    bool new_ca;
};

static const struct flag renew_flags[] = {
    CTL_FLAG(STRS, struct renew_flags, added_names, "add-name", 0, nullptr,
             "DNS name or IPv4 address to add, such as that of a new replica. Repeatable.",
             .placeholder = "HOST"),
    CTL_FLAG(BOOL, struct renew_flags, new_ca, "new-ca", 0, "false",
             "Replace the CA too. All browsers and clients must then trust the new one."),
};
static const struct command_arg renew_args[] = { INIT_DIRECTORY_ARG(struct renew_flags) };

/* Sets *names to those of the old certificate and the added ones. The old ones are checked too,
 * because another CA may have issued a wildcard. */
static bool collect_names(struct ctl *ctl, struct str_list old, struct str_list added,
                          struct str_list *names)
{
    struct str *all = arena_alloc_array(ctl->arena, old.n + added.n, sizeof *all);
    for (size_t i = 0; i < old.n + added.n; i++) {
        all[i] = arena_lower(ctl->arena, i < old.n ? old.v[i] : added.v[i - old.n]);
        if (init_check_host_name(ctl, "add-name", all[i]))
            continue;
        if (i < old.n)
            err_set(&ctl->err, ERR_INVALID, "secrets/server.crt: cannot renew the name \"%.*s\"",
                    STR_ARG(all[i]));
        return false;
    }
    *names = (struct str_list){ all, str_sort_unique(all, old.n + added.n, /*limit=*/0) };
    return names->n > 0 || err_set(&ctl->err, ERR_INVALID, "secrets/server.crt has no names");
}

static bool renew(struct ctl *ctl, const struct renew_flags *flags, struct str_list *names)
{
    struct str old_cert, anchors = {}, ca_key = {};
    struct tls_issued_facts old;
    if (!init_directory_read(ctl, flags->directory, "secrets/server.crt", &old_cert))
        return false;
    if (!flags->new_ca &&
        (!init_directory_read(ctl, flags->directory, "secrets/ca.crt", &anchors) ||
         !init_directory_read(ctl, flags->directory, "admin/ca.key", &ca_key)))
        return err_add_hint(&ctl->err, NEW_CA_HINT);
    if (!tls_issued_read(ctl->arena, old_cert, anchors, ca_key, &old, &ctl->err))
        return err_wrap(&ctl->err, "secrets/server.crt");
    if (!flags->new_ca && !old.is_from_ca)
        return ctl_reject(
            ctl, "secrets/server.crt was not signed with admin/ca.key by a CA in secrets/ca.crt",
            NEW_CA_HINT);
    if (!collect_names(ctl, old.names, flags->added_names, names))
        return false;

    struct init_files files = { .n = 0 };
    struct tls_pair ca = old.ca, issued;
    if (flags->new_ca) {
        if (!tls_issue_ca(ctl->arena, *names, &anchors, &ca, &ctl->err))
            return false;
        init_files_add(&files, "admin/", 0700, STR_EMPTY);
        init_files_add(&files, "admin/.gitignore", 0600, STR("*\n"));
        init_files_add(&files, "admin/ca.key", 0600, ca.key);
        init_files_add(&files, "secrets/ca.crt", 0600, anchors);
    } else if (!old.is_ca_limited) {
        ctl_warn(ctl,
                 STR("the CA can sign for any site, at least for Java and Android. " NEW_CA_HINT));
    }
    if (!tls_issue(ctl->arena, &ca, *names, &issued, &ctl->err))
        return err_add_hint(&ctl->err, ctl->err.code == ERR_INVALID ? NEW_CA_HINT : nullptr);
    init_files_add(&files, "secrets/server.key", 0600, issued.key);
    init_files_add(&files, "secrets/server.crt", 0600, issued.cert);
    return init_directory_update(ctl, flags->directory, &files);
}

static int run_renew(struct ctl *ctl)
{
    const struct renew_flags *flags = ctl->command_flags;
    struct str_list names = {};
    if (!renew(ctl, flags, &names))
        return ctl_fail(ctl);

    buf_printf(&ctl->out, "The certificate is valid for %d days, for these names:\n  %.*s\n",
               TLS_ISSUE_DAYS, STR_ARG(arena_join(ctl->arena, names, "\n  ")));
    if (flags->new_ca)
        buf_c(&ctl->out, "Make all browsers and clients trust the new secrets/ca.crt first.\n");
    buf_printf(&ctl->out, "Run %.*s/deploy to apply the change.\n",
               STR_ARG(init_shell_word(ctl->arena, flags->directory)));
    return 0;
}

static const struct command renew_command = {
    .name = "renew",
    .run = run_renew,
    .values_bytes = sizeof(struct renew_flags),
    FLAGS(renew_flags),
    ARGS(renew_args),
    .help =
        "Replace the certificate and the key of the replicas.\n\n"
        "The certificate keeps its names. The CA can sign only for the domains and the addresses "
        "that it was created for. The command contacts no host, so run deploy afterwards.",
    .examples = "% cert renew monitoring --add-name=d.example.com",
};

const struct command cert_command = {
    .name = "cert",
    COMMANDS(&renew_command),
    .is_extension = true,
    .help = "Renew the certificate in the files of init.",
    .examples = "% cert renew monitoring",
};
