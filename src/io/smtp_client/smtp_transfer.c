/* Configures a libcurl handle for one SMTP session and runs it.
 *
 * libcurl passes each line from the server to the header callback. The callback keeps the last reply
 * for error messages, and checks the list of authentication mechanisms before libcurl acts on it. */
#include "io/smtp_client/smtp_transfer_int.h"

#include "base/arena.h"
#include "base/mem.h"
#include "io/http_client/libcurl.h"
#include "io/net/tls_client.h"

#include <string.h>

enum { REPLY_BYTES_MAX = 300, RECEIVED_BYTES_MAX = 1024 * 1024 };

struct session {
    struct smtp_transfer *transfer;
    struct arena arena;
    struct tls_handshake *handshake; /* NULL until TLS starts. */
    struct str unsent;               /* The rest of the message. */
    bool has_socket;                 /* libcurl has taken the socket. */

    struct buf reply; /* The start of the last reply, on one line. */
    bool reply_is_complete;
    size_t received_bytes;
    struct err abort_reason; /* Set if a callback has ended the session. */
    char error_text[CURL_ERROR_SIZE];
};

/* ---- Callbacks ---- */

static curl_socket_t open_socket(void *arg, curlsocktype purpose, struct curl_sockaddr *address)
{
    struct session *s = arg;
    (void)purpose, (void)address;
    bool first = !s->has_socket;
    s->has_socket = true;
    return first ? s->transfer->fd : CURL_SOCKET_BAD;
}

static int prepare_socket(void *arg, curl_socket_t fd, curlsocktype purpose)
{
    (void)arg, (void)fd, (void)purpose;
    return CURL_SOCKOPT_ALREADY_CONNECTED;
}

static int keep_socket(void *arg, curl_socket_t fd)
{
    (void)arg, (void)fd;
    return 0;
}

static CURLcode configure_handshake(CURL *easy, void *context, void *arg)
{
    struct session *s = arg;
    const struct tls_destination to = { .host = s->transfer->job->host };
    (void)easy;
    tls_handshake_release(s->handshake);
    s->handshake = tls_handshake_new(s->transfer->tls, context, &to);
    return tls_handshake_failure(s->handshake) ? CURLE_SSL_CONNECT_ERROR : CURLE_OK;
}

/* Returns whether the session may continue with these mechanisms. */
static bool accept_mechanisms(struct session *s, struct str mechanisms)
{
    struct smtp_transfer *t = s->transfer;

    /* The list before STARTTLS does not count. */
    if (t->job->auth_username.n == 0 || (t->tls && !s->handshake))
        return true;

    enum smtp_auth auth = smtp_choose_auth(t->job, mechanisms, &s->abort_reason);
    if (auth == SMTP_AUTH_NONE)
        return false;
    t->needs_other_credential = t->use_secret != (auth == SMTP_AUTH_CRAM_MD5);
    return !t->needs_other_credential ||
           err_set(&s->abort_reason, ERR_IO, "the server changed its authentication mechanisms");
}

static size_t on_reply_line(char *p, size_t size, size_t count, void *arg)
{
    struct session *s = arg;
    struct str line = str_of(p, size * count), mechanisms;
    s->received_bytes += line.n;
    if (s->received_bytes > RECEIVED_BYTES_MAX) {
        err_set(&s->abort_reason, ERR_LIMIT, "the server's replies exceed %d bytes",
                RECEIVED_BYTES_MAX);
        return 0;
    }

    /* The reply to QUIT must not replace the one that explains a failure. */
    if (!str_starts(line, STR("221"))) {
        if (s->reply_is_complete)
            buf_reset(&s->reply);
        buf_c(&s->reply, s->reply.n > 0 ? " " : "");
        buf_str(&s->reply, str_sub(str_trim(line), 0, REPLY_BYTES_MAX - 1));
        s->reply_is_complete = line.n < 4 || line.p[3] != '-';
    }

    return !smtp_parse_auth_line(line, &mechanisms) || accept_mechanisms(s, mechanisms) ? line.n
                                                                                        : 0;
}

static size_t read_message(char *p, size_t size, size_t count, void *arg)
{
    struct session *s = arg;
    struct str part = str_sub(s->unsent, 0, size * count);
    if (part.n > 0)
        memcpy(p, part.p, part.n);
    s->unsent = str_from(s->unsent, part.n);
    return part.n;
}

/* ---- Options ---- */

/* libcurl takes the SNI name from the URL's host, and the EHLO argument from its path. It does not
 * resolve the host, because CURLOPT_CONNECT_TO names an address. */
static void set_url(struct session *s, CURL *easy)
{
    const struct smtp_transfer *t = s->transfer;
    struct str name = t->tls ? tls_client_server_name(t->tls, t->job->host) : STR_EMPTY;
    struct str hello = t->job->hello.n > 0 ? t->job->hello : STR("localhost");

    char *path = curl_easy_escape(easy, arena_cstr(&s->arena, hello), 0);
    ASSERT(path != NULL);
    struct str url =
        arena_printf(&s->arena, "%s://%s/%s", t->job->implicit_tls ? "smtps" : "smtp",
                     libcurl_is_url_host(name) ? arena_cstr(&s->arena, name) : "127.0.0.1", path);
    curl_free(path);

    curl_easy_setopt(easy, CURLOPT_URL, url.p);
    curl_easy_setopt(easy, CURLOPT_PATH_AS_IS, 1L);
    curl_easy_setopt(easy, CURLOPT_PROTOCOLS_STR, "smtp,smtps");
    curl_easy_setopt(easy, CURLOPT_PROXY, "");
}

static void set_credentials(struct session *s, CURL *easy)
{
    const struct smtp_transfer *t = s->transfer;
    const struct smtp_job *job = t->job;
    if (job->auth_username.n == 0)
        return;

    struct buf password = { 0 };
    buf_printf(&password, "%.*s", STR_ARG(t->use_secret ? job->auth_secret : job->auth_password));
    curl_easy_setopt(easy, CURLOPT_USERNAME, arena_cstr(&s->arena, job->auth_username));
    curl_easy_setopt(easy, CURLOPT_PASSWORD, password.p);
    tls_wipe(&password);

    if (job->auth_identity.n > 0)
        curl_easy_setopt(easy, CURLOPT_SASL_AUTHZID, arena_cstr(&s->arena, job->auth_identity));
    curl_easy_setopt(easy, CURLOPT_LOGIN_OPTIONS,
                     t->use_secret            ? "AUTH=CRAM-MD5"
                     : smtp_allows_plain(job) ? "AUTH=PLAIN;AUTH=LOGIN"
                                              : "AUTH=LOGIN");
}

static struct curl_slist *append(struct curl_slist *list, const char *text)
{
    list = curl_slist_append(list, text);
    ASSERT(list != NULL);
    return list;
}

static const char *bracketed(struct session *s, struct str address)
{
    return arena_printf(&s->arena, "<%.*s>", STR_ARG(address)).p;
}

/* ---- The session ---- */

static void explain_failure(const struct session *s, CURLcode code, struct err *err)
{
    const struct smtp_job *job = s->transfer->job;
    const char *text = s->error_text[0] ? s->error_text : curl_easy_strerror(code);
    struct str reply = buf_view(&s->reply);
    bool rejected = str_starts(reply, STR("4")) || str_starts(reply, STR("5"));

    if (s->abort_reason.code != ERR_NONE)
        *err = s->abort_reason;
    else if (tls_handshake_failure(s->handshake))
        err_set(err, ERR_IO, "%s: %s",
                job->implicit_tls ? "establish TLS connection to server" : "send STARTTLS command",
                tls_handshake_failure(s->handshake)->text);
    else if (code == CURLE_USE_SSL_FAILED && !rejected)
        err_set(err, ERR_IO,
                "'require_tls' is true (default) but \"%.*s:%.*s\" does not advertise the STARTTLS "
                "extension",
                STR_ARG(job->host), STR_ARG(job->port));
    else if (rejected)
        err_set(err, ERR_IO, "send email: %s: the server replied: %.*s", text, STR_ARG(reply));
    else
        err_set(err, ERR_IO, "send email: %s", text);
}

void smtp_transfer_run(struct smtp_transfer *t)
{
    const struct smtp_job *job = t->job;
    struct session s = { .transfer = t,
                         .unsent = job->message,
                         .reply.limit_bytes = REPLY_BYTES_MAX };
    CURL *easy = curl_easy_init();
    ASSERT(easy != NULL);
    arena_init(&s.arena, ARENA_NO_LIMIT);
    t->result = (struct smtp_result){ 0 };
    t->needs_other_credential = false;

    struct curl_slist *connect_to = append(NULL, "::127.0.0.1:"), *recipients = NULL;
    set_url(&s, easy);
    curl_easy_setopt(easy, CURLOPT_CONNECT_TO, connect_to);
    curl_easy_setopt(easy, CURLOPT_OPENSOCKETFUNCTION, open_socket);
    curl_easy_setopt(easy, CURLOPT_OPENSOCKETDATA, &s);
    curl_easy_setopt(easy, CURLOPT_SOCKOPTFUNCTION, prepare_socket);
    curl_easy_setopt(easy, CURLOPT_CLOSESOCKETFUNCTION, keep_socket);
    curl_easy_setopt(easy, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(easy, CURLOPT_ERRORBUFFER, s.error_text);
    curl_easy_setopt(easy, CURLOPT_HEADERFUNCTION, on_reply_line);
    curl_easy_setopt(easy, CURLOPT_HEADERDATA, &s);
    curl_easy_setopt(easy, CURLOPT_USE_SSL, (long)(t->tls ? CURLUSESSL_ALL : CURLUSESSL_NONE));
    set_credentials(&s, easy);

    for (size_t i = 0; i < job->to_count; i++)
        recipients = append(recipients, bracketed(&s, job->to[i]));
    curl_easy_setopt(easy, CURLOPT_MAIL_FROM, bracketed(&s, job->from));
    curl_easy_setopt(easy, CURLOPT_MAIL_RCPT, recipients);
    curl_easy_setopt(easy, CURLOPT_UPLOAD, 1L);
    curl_easy_setopt(easy, CURLOPT_READFUNCTION, read_message);
    curl_easy_setopt(easy, CURLOPT_READDATA, &s);

    if (!t->tls || libcurl_set_tls(easy, configure_handshake, &s, &t->result.err)) {
        CURLcode code = curl_easy_perform(easy);
        t->result.delivered = code == CURLE_OK;
        t->result.retry = code != CURLE_OK;
        if (code != CURLE_OK)
            explain_failure(&s, code, &t->result.err);
    }

    /* This sends QUIT after a delivery, and waits for the reply. */
    curl_easy_cleanup(easy);
    curl_slist_free_all(connect_to);
    curl_slist_free_all(recipients);
    tls_handshake_release(s.handshake);
    buf_deinit(&s.reply);
    arena_deinit(&s.arena);
}
