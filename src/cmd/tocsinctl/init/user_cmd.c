/* The subcommands of `user`, which change the users in the files of `init`. They contact no host.
 *
 * The roles of a user are in the access file. The hash of the password is in the web configuration,
 * which Git ignores, unless it was put into the access file by hand. */
#include "cmd/tocsinctl/init/init_int.h"

#include "base/crypto/bcrypt.h"
#include "cmd/tocsinctl/commands_int.h"
#include "io/http/web_config.h"

constexpr size_t PASSWORD_BYTES_MAX = 72; /* bcrypt ignores the rest. */

struct user_flags {
    struct str directory, name, password_file;
    struct str_list roles, scope;
    bool save;
};

enum { WEB_FILE, ACCESS_FILE, USER_FILES };

struct users {
    struct ctl *ctl;
    const struct user_flags *flags;
    struct yaml_file files[USER_FILES];
    struct str password; /* The new one, or empty. */
};

static const struct yaml_node *passwords_of(const struct yaml_file *file)
{
    const struct yaml_node *node = yaml_get(file->doc.root, STR("basic_auth_users"));
    return node && node->kind == YAML_MAPPING && node->n ? node : nullptr;
}

static const struct yaml_node *grants_of(const struct users *users)
{
    const struct yaml_node *root = users->files[ACCESS_FILE].doc.root;
    const struct yaml_node *node = yaml_get(yaml_get(root, STR("access_control")), STR("users"));
    return node && node->kind == YAML_SEQUENCE && node->n ? node : nullptr;
}

/* Returns the index of the user in a result of passwords_of() or grants_of(), or STR_NPOS. */
static size_t find_user(const struct users *users, const struct yaml_node *entries)
{
    for (size_t i = 0; entries && i < entries->n; i++) {
        const struct yaml_node *name = entries->kind == YAML_MAPPING
                                           ? entries->pairs[i].key
                                           : yaml_get(entries->items[i], STR("name"));
        if (name && str_eq(name->text, users->flags->name))
            return i;
    }
    return STR_NPOS;
}

static bool is_known(const struct users *users)
{
    bool is_found = find_user(users, grants_of(users)) != STR_NPOS;
    for (size_t i = 0; i < USER_FILES; i++)
        is_found |= find_user(users, passwords_of(&users->files[i])) != STR_NPOS;
    return is_found;
}

static bool check_known(const struct users *users)
{
    return is_known(users) || err_set(&users->ctl->err, ERR_NOT_FOUND, "there is no user \"%.*s\"",
                                      STR_ARG(users->flags->name));
}

/* Applies the server's rules to both files. */
static bool check_files(struct users *users)
{
    struct ctl *ctl = users->ctl;
    const struct yaml_file *web = &users->files[WEB_FILE], *access = &users->files[ACCESS_FILE];
    struct web_config config = {};
    struct web_access_file policy = {};
    return (web_config_parse(ctl->arena, web->text, /*base=*/STR_EMPTY, /*notices=*/nullptr,
                             &config, &ctl->err) ||
            err_wrap(&ctl->err, "%s", web->path)) &&
           (web_access_file_parse(ctl->arena, access->text, /*notices=*/nullptr, &policy,
                                  &ctl->err) ||
            err_wrap(&ctl->err, "%s", access->path));
}

/* ---- Changes ---- */

static bool choose_password(struct users *users)
{
    struct ctl *ctl = users->ctl;
    if (users->flags->password_file.n == 0) {
        users->password = init_password(ctl->arena);
        return true;
    }

    /* Clients trim the content of a password_file too. */
    struct str text;
    if (!ctl_read_file(ctl, users->flags->password_file, &text, &ctl->err))
        return false;
    text = users->password = str_trim(text);
    bool is_valid = text.n > 0 && text.n <= PASSWORD_BYTES_MAX && utf8_valid(text);
    for (size_t i = 0; i < text.n; i++)
        is_valid &= (unsigned char)text.p[i] >= ' ';
    return is_valid || err_set(&ctl->err, ERR_INVALID,
                               "--password-file: expected one line of UTF-8 with 1 to %zu bytes",
                               PASSWORD_BYTES_MAX);
}

/* Replaces the user's hash wherever it is, or adds it to the first file that has passwords. */
static bool set_password(struct users *users)
{
    struct ctl *ctl = users->ctl;
    struct str hash;
    if (!choose_password(users) || !bcrypt_hash(ctl->arena, users->password, &hash, &ctl->err))
        return false;
    const struct str entry =
        arena_printf(ctl->arena, "%.*s: %.*s", STR_ARG(go_quote_in(ctl->arena, users->flags->name)),
                     STR_ARG(hash));

    bool is_set = false;
    for (size_t i = 0; i < USER_FILES; i++) {
        struct yaml_file *file = &users->files[i];
        const size_t index = find_user(users, passwords_of(file));
        if (index != STR_NPOS && !yaml_file_edit(ctl, file, passwords_of(file), index, entry))
            return false;
        is_set |= index != STR_NPOS;
    }
    for (size_t i = 0; i < USER_FILES && !is_set; i++) {
        const struct yaml_node *passwords = passwords_of(&users->files[i]);
        if (passwords)
            return yaml_file_edit(ctl, &users->files[i], passwords, passwords->n, entry);
    }
    return is_set || err_set(&ctl->err, ERR_INVALID, "%s: expected a user in basic_auth_users",
                             users->files[WEB_FILE].path);
}

/* A colon would end the name in a request. */
static bool is_user_name(struct str name)
{
    for (size_t i = 0; i < name.n; i++)
        if ((unsigned char)name.p[i] <= ' ' || name.p[i] == ':' || name.p[i] == '\x7f')
            return false;
    return name.n > 0 && utf8_valid(name);
}

/* Sets *entry to an item of access_control.users. */
static bool format_grant(struct ctl *ctl, const struct user_flags *flags, struct str *entry)
{
    unsigned roles;
    struct labels scope;
    if (!ctl_parse_roles(ctl, flags->roles, &roles) ||
        !ctl_parse_pairs(ctl, flags->scope, "--scope: expected NAME=VALUE", &scope))
        return false;
    if (scope.n && (!(roles & ACCESS_SILENCE) || (roles & (ACCESS_SEND | ACCESS_ADMIN))))
        return ctl_reject(ctl, "--scope limits only the role silence",
                          "Write --role=read,silence.");

    struct buf text = {};
    buf_printf(&text, "- {name: %.*s, roles: [", STR_ARG(go_quote_in(ctl->arena, flags->name)));
    for (unsigned role = ACCESS_READ; role <= ACCESS_ADMIN; role <<= 1)
        if (roles & role)
            buf_printf(&text, "%s%.*s", roles & (role - 1) ? ", " : "",
                       STR_ARG(access_role_name((enum access_role)role)));
    buf_c(&text, "]");
    for (size_t i = 0; i < scope.n; i++)
        buf_printf(&text, ", %s%.*s: %.*s", i ? "" : "scope: {",
                   STR_ARG(go_quote_in(ctl->arena, scope.v[i].name)),
                   STR_ARG(go_quote_in(ctl->arena, scope.v[i].value)));
    buf_c(&text, scope.n ? "}}" : "}");
    *entry = arena_str_take(ctl->arena, &text);
    return true;
}

static bool add_user(struct users *users)
{
    struct ctl *ctl = users->ctl;
    struct yaml_file *file = &users->files[ACCESS_FILE];
    const struct yaml_node *grants = grants_of(users);
    if (!is_user_name(users->flags->name))
        return err_set(&ctl->err, ERR_INVALID,
                       "the name must be one word of UTF-8 without a colon");
    if (is_known(users)) {
        err_set(&ctl->err, ERR_CONFLICT, "the user \"%.*s\" exists", STR_ARG(users->flags->name));
        return err_add_hint(
            &ctl->err, "Change a password with \"user passwd\", and roles in config/access.yml.");
    }
    if (!grants)
        return err_set(&ctl->err, ERR_INVALID, "%s: expected an entry in access_control.users",
                       file->path);

    struct str entry;
    return format_grant(ctl, users->flags, &entry) &&
           yaml_file_edit(ctl, file, grants, grants->n, entry) && set_password(users);
}

static bool change_password(struct users *users)
{
    return check_known(users) && set_password(users);
}

static bool remove_entries(struct users *users, struct yaml_file *file,
                           const struct yaml_node *entries)
{
    const size_t index = find_user(users, entries);
    return index == STR_NPOS ||
           yaml_file_edit(users->ctl, file, entries, index, /*entry=*/STR_EMPTY);
}

static bool remove_user(struct users *users)
{
    struct yaml_file *web = &users->files[WEB_FILE], *access = &users->files[ACCESS_FILE];
    if (!check_known(users) || !remove_entries(users, web, passwords_of(web)) ||
        !remove_entries(users, access, passwords_of(access)) ||
        !remove_entries(users, access, grants_of(users)))
        return false;

    /* A running server does not accept the removal of its last password. */
    return passwords_of(web) || passwords_of(access) ||
           ctl_reject(users->ctl, "the last user cannot be removed", "Add another user first.");
}

/* ---- Running a change ---- */

/* Returns true if tocsinctl logs in as the user with admin/password. */
static bool is_own_login(struct users *users)
{
    struct ctl *ctl = users->ctl;
    struct str text;
    if (!init_directory_read(ctl, users->flags->directory, "admin/client.yml", &text)) {
        ctl->err = (struct err){};
        return false;
    }
    struct yaml_doc doc;
    const struct yaml_node *login =
        yaml_parse(&doc, text, &(struct err){}) ? yaml_get(doc.root, STR("basic_auth")) : nullptr;
    const struct yaml_node *name = yaml_get(login, STR("username"));
    const bool is_own = name && str_eq(name->text, users->flags->name);
    yaml_doc_deinit(&doc);
    return is_own;
}

static void report(struct users *users, bool is_saved)
{
    struct ctl *ctl = users->ctl;
    const struct user_flags *flags = users->flags;
    const bool shows_password = users->password.n && flags->password_file.n == 0;
    if (str_eq(ctl->flags.output, STR("json"))) {
        struct json_writer writer;
        json_writer_init(&writer, &ctl->out);
        jw_object(&writer);
        jw_kv(&writer, STR("name"), flags->name);
        if (shows_password)
            jw_kv(&writer, STR("password"), users->password);
        jw_object_end(&writer);
        buf_byte(&ctl->out, '\n');
        return;
    }

    if (is_saved)
        buf_c(&ctl->out, "The new password is in admin/password.\n");
    else if (shows_password)
        buf_printf(&ctl->out, "Give this password to %.*s. It is not stored anywhere:\n\n%.*s\n\n",
                   STR_ARG(flags->name), STR_ARG(users->password));
    buf_printf(&ctl->out, "Run %.*s/deploy to apply the change.\n",
               STR_ARG(init_shell_word(ctl->arena, flags->directory)));
}

static bool write_files(struct users *users, const struct str *old_texts)
{
    struct ctl *ctl = users->ctl;
    const struct user_flags *flags = users->flags;
    struct init_files files = { .n = 0 };
    for (size_t i = 0; i < USER_FILES; i++)
        if (!str_eq(users->files[i].text, old_texts[i]))
            init_files_add(&files, users->files[i].path, 0600, users->files[i].text);

    const bool is_saved = users->password.n && (flags->save || is_own_login(users));
    if (flags->save) {
        struct str absolute, variables;
        if (!init_directory_absolute(ctl, flags->directory, &absolute) ||
            !init_directory_read(ctl, flags->directory, "config/flags", &variables))
            return false;
        init_files_add_login(ctl->arena, &files, absolute, variables, flags->name, users->password);
    } else if (is_saved) {
        init_files_add(&files, "admin/password", 0600,
                       arena_printf(ctl->arena, "%.*s\n", STR_ARG(users->password)));
    }

    if (!init_directory_update(ctl, flags->directory, &files))
        return false;
    report(users, is_saved);
    return true;
}

static int run_change(struct ctl *ctl, bool (*change)(struct users *users))
{
    struct users users = { .ctl = ctl,
                           .flags = ctl->command_flags,
                           .files = { [WEB_FILE] = { .path = "secrets/web.yml" },
                                      [ACCESS_FILE] = { .path = "config/access.yml" } } };
    struct str old_texts[USER_FILES] = {};
    bool ok = true;
    for (size_t i = 0; ok && i < USER_FILES; i++) {
        struct yaml_file *file = &users.files[i];
        ok = init_directory_read(ctl, users.flags->directory, file->path, &file->text) &&
             (yaml_parse(&file->doc, file->text, &ctl->err) ||
              err_wrap(&ctl->err, "%s", file->path));
        old_texts[i] = file->text;
    }

    ok = ok && check_files(&users) && change(&users) && check_files(&users) &&
         write_files(&users, old_texts);
    for (size_t i = 0; i < USER_FILES; i++)
        yaml_doc_deinit(&users.files[i].doc);
    return ok ? 0 : ctl_fail(ctl);
}

static int run_add(struct ctl *ctl)
{
    return run_change(ctl, add_user);
}

static int run_passwd(struct ctl *ctl)
{
    return run_change(ctl, change_password);
}

static int run_remove(struct ctl *ctl)
{
    return run_change(ctl, remove_user);
}

#define PASSWORD_FLAGS                                                                             \
    CTL_FLAG(STR, struct user_flags, password_file, "password-file", 0, nullptr,                   \
             "File with the password, or - for standard input. By default, it is random.",         \
             .placeholder = "FILE"),                                                               \
        CTL_FLAG(BOOL, struct user_flags, save, "save", 0, "false",                                \
                 "Write the files in admin/ with which tocsinctl logs in as this user.")

static const struct flag add_flags[] = {
    CTL_FLAG(STRS, struct user_flags, roles, "role", 0, nullptr,
             "Role of the user: read, send, silence or admin. Repeatable.", .required = true,
             .placeholder = "ROLE,..."),
    CTL_FLAG(STRS, struct user_flags, scope, "scope", 0, nullptr,
             "Label that an alert needs for the user to silence it. Repeatable.",
             .placeholder = "NAME=VALUE"),
    PASSWORD_FLAGS,
};
static const struct flag passwd_flags[] = { PASSWORD_FLAGS };
static const struct command_arg user_args[] = {
    INIT_DIRECTORY_ARG(struct user_flags),
    ARG(struct user_flags, name, "name", /*repeated=*/false, "Name of the user.", .required = true),
};

static const struct command add_command = {
    .name = "add",
    .run = run_add,
    .values_bytes = sizeof(struct user_flags),
    FLAGS(add_flags),
    ARGS(user_args),
    .help = "Add a user with a password and roles.",
    .examples = "% user add monitoring ann --role=read,silence --scope=team=db",
};

static const struct command passwd_command = {
    .name = "passwd",
    .run = run_passwd,
    .values_bytes = sizeof(struct user_flags),
    FLAGS(passwd_flags),
    ARGS(user_args),
    .help = "Give a user a new password.\n\nIf admin/client.yml names the user, admin/password "
            "changes too.",
    .examples = "% user passwd monitoring admin",
};

static const struct command remove_command = {
    .name = "remove",
    .run = run_remove,
    .values_bytes = sizeof(struct user_flags),
    ARGS(user_args),
    .help = "Remove a user's password and roles.",
    .examples = "% user remove monitoring ann",
};

const struct command user_command = {
    .name = "user",
    COMMANDS(&add_command, &passwd_command, &remove_command),
    .is_extension = true,
    .help = "Change the users in the files of init.\n\nThe commands contact no host, so run deploy "
            "afterwards.",
    .examples = "% user add monitoring bob --role=admin",
};
