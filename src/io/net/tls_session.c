/* TLS sessions on non-blocking descriptors, peer verification, and error texts that match Go's.
 *
 * A session finds its context through gnutls_db_get_ptr(). No session database is used, and
 * libmicrohttpd occupies the ordinary session pointer in the sessions that it creates.
 *
 * Each tls_session_write() produces one record. If the socket is full, GnuTLS keeps the record, and
 * the call must be repeated with the same bytes. */
#include "base/mem.h"
#include "base/url/ip.h"
#include "io/net/tls_backend.h"

#include <errno.h>
#include <gnutls/x509.h>
#include <string.h>

struct tls_session {
    gnutls_session_t gnutls;

    /* Exactly one of client and server is set, and the session holds a reference to it. */
    struct tls_client *client;
    struct tls_server *server;
    struct str name; /* An owned copy of the name that the server certificate must match. */
    struct err rejected;
    bool handshake_done;
};

/* ---- Certificates ---- */

/* Calls visit for each subject alternative name (DNS, IP, email or URI). Returns true as soon as
 * visit does. */
static bool visit_sans(gnutls_x509_crt_t crt, bool (*visit)(void *arg, int type, struct str name),
                       void *arg)
{
    for (unsigned i = 0;; i++) {
        char text[1024];
        size_t n = sizeof text;
        int type = gnutls_x509_crt_get_subject_alt_name2(crt, i, text, &n, NULL, NULL);
        if (type == GNUTLS_E_SHORT_MEMORY_BUFFER)
            continue;
        if (type < 0)
            return false;
        struct buf b = { 0 };
        struct str name = str_of(text, n);
        struct ip ip = { .n = (uint8_t)(n == 4 ? 4 : 16) };
        if (type == GNUTLS_SAN_IPADDRESS) {
            if (n != 4 && n != 16)
                continue;
            memcpy(ip.b, text, n);
            ip = ip_unmap(&ip);
            ip_write(&b, &ip);
            name = buf_view(&b);
        }
        bool stop = visit(arg, type, name);
        buf_deinit(&b);
        if (stop)
            return true;
    }
}

static bool peer_certificate(gnutls_session_t session, gnutls_x509_crt_t *crt)
{
    unsigned count = 0;
    const gnutls_datum_t *chain = gnutls_certificate_get_peers(session, &count);
    if (!chain || count == 0 || gnutls_x509_crt_init(crt) != 0)
        return false;
    if (gnutls_x509_crt_import(*crt, &chain[0], GNUTLS_X509_FMT_DER) == 0)
        return true;
    gnutls_x509_crt_deinit(*crt);
    return false;
}

static bool san_allowed(void *arg, int type, struct str name)
{
    const struct tls_server *s = arg;
    (void)type;
    return str_among(s->allowed_sans, s->allowed_sans_count, name);
}

/* Verifies the client certificate. Returns 0 to accept the client. */
static int verify_client(gnutls_session_t session)
{
    struct tls_server *s = gnutls_db_get_ptr(session);
    gnutls_x509_crt_t crt;
    ASSERT(s != NULL);

    /* A missing certificate is an error only if one is required or SANs are restricted. */
    if (!peer_certificate(session, &crt))
        return s->allowed_sans_count || s->client_auth == TLS_CLIENT_AUTH_REQUIRE_ANY ||
               s->client_auth == TLS_CLIENT_AUTH_REQUIRE_AND_VERIFY;
    int rejected = 0;
    if (s->client_auth == TLS_CLIENT_AUTH_VERIFY_IF_GIVEN ||
        s->client_auth == TLS_CLIENT_AUTH_REQUIRE_AND_VERIFY) {
        char purpose[] = GNUTLS_KP_TLS_WWW_CLIENT;
        gnutls_typed_vdata_st data = { .type = GNUTLS_DT_KEY_PURPOSE_OID,
                                       .data = (unsigned char *)purpose };
        unsigned status = 0;
        rejected = gnutls_certificate_verify_peers(session, &data, 1, &status) != 0 || status != 0;
    }

    if (!rejected && s->allowed_sans_count)
        rejected = !visit_sans(crt, san_allowed, s);
    gnutls_x509_crt_deinit(crt);
    return rejected;
}

struct name_list {
    struct arena *arena;
    struct str *v;
    size_t n, capacity;
};

static bool collect_name(void *arg, int type, struct str name)
{
    struct name_list *names = arg;
    if (type != GNUTLS_SAN_DNSNAME && type != GNUTLS_SAN_RFC822NAME && type != GNUTLS_SAN_URI &&
        type != GNUTLS_SAN_IPADDRESS)
        return false;
    ARENA_RESERVE(names->arena, names->v, names->capacity, names->n + 1);
    names->v[names->n++] = arena_str(names->arena, name);
    return false;
}

struct str_list tls_server_client_names(struct gnutls_session_int *session, struct arena *arena)
{
    const struct tls_server *s = gnutls_db_get_ptr(session);
    const bool verified = s->client_auth == TLS_CLIENT_AUTH_VERIFY_IF_GIVEN ||
                          s->client_auth == TLS_CLIENT_AUTH_REQUIRE_AND_VERIFY;
    struct name_list names = { .arena = arena };
    gnutls_x509_crt_t crt;
    if (verified && peer_certificate(session, &crt)) {
        (void)visit_sans(crt, collect_name, &names);
        gnutls_x509_crt_deinit(crt);
    }
    return (struct str_list){ names.v, names.n };
}

struct str_list tls_session_client_names(const struct tls_session *s, struct arena *arena)
{
    return tls_server_client_names(s->gnutls, arena);
}

static int before_certificate(gnutls_session_t session, unsigned type, unsigned when,
                              unsigned incoming, const gnutls_datum_t *message)
{
    (void)type, (void)when, (void)message;
    if (incoming)
        gnutls_session_enable_compatibility_mode(session);
    return 0;
}

/* GnuTLS ignores the peer's key usage only in compatibility mode, which also disables the extended
 * master secret and encrypt-then-MAC. The mode is therefore enabled after those have been
 * negotiated. */
void tls_ignore_peer_key_usage(gnutls_session_t session)
{
    gnutls_handshake_set_hook_function(session, GNUTLS_HANDSHAKE_CERTIFICATE_PKT, GNUTLS_HOOK_PRE,
                                       before_certificate);
}

bool tls_server_apply(struct tls_server *s, struct gnutls_session_int *session)
{
    bool requests_cert = s->client_auth != TLS_CLIENT_AUTH_NONE;
    bool
        requires
    = s->client_auth == TLS_CLIENT_AUTH_REQUIRE_ANY ||
      s->client_auth == TLS_CLIENT_AUTH_REQUIRE_AND_VERIFY;
    gnutls_db_set_ptr(session, s);
    gnutls_certificate_server_set_request(session, !requests_cert ? GNUTLS_CERT_IGNORE
                                                   : requires     ? GNUTLS_CERT_REQUIRE
                                                                  : GNUTLS_CERT_REQUEST);
    tls_ignore_peer_key_usage(session);
    gnutls_session_set_verify_function(session, requests_cert ? verify_client : NULL);
    return gnutls_priority_set(session, s->priority) == 0 &&
           gnutls_credentials_set(session, GNUTLS_CRD_CERTIFICATE, s->cred) == 0;
}

/* ---- Server verification ---- */

#define NOT_VERIFIED "tls: failed to verify certificate: x509: "

struct wanted_name {
    /* An IP address is compared only with IP SANs, and a host name only with DNS SANs. */
    int type;
    struct str name;
    struct buf others;
};

/* Matches host against a certificate name. A wildcard covers the first label, even if only one
 * label follows; GnuTLS would require two. */
static bool host_matches(struct str pattern, struct str host)
{
    struct str first;
    if (str_eq_nocase(pattern, host))
        return true;
    return str_starts(pattern, STR("*.")) && str_split(&host, '.', &first) && first.n && host.n &&
           str_eq_nocase(str_from(pattern, 2), host);
}

static bool san_matches(void *arg, int type, struct str name)
{
    struct wanted_name *w = arg;
    if (type != w->type)
        return false;
    if (w->others.n)
        buf_c(&w->others, ", ");
    buf_str(&w->others, name);
    return host_matches(name, w->name);
}

static bool name_mismatch_error(gnutls_x509_crt_t crt, const struct wanted_name *w, struct err *err)
{
    char common[256];
    size_t n = sizeof common;
    if (w->others.n)
        return err_set(err, ERR_IO, NOT_VERIFIED "certificate is valid for %.*s, not %.*s",
                       STR_ARG(buf_view(&w->others)), STR_ARG(w->name));
    if (w->type == GNUTLS_SAN_IPADDRESS)
        return err_set(
            err, ERR_IO,
            NOT_VERIFIED
            "cannot validate certificate for %.*s because it doesn't contain any IP SANs",
            STR_ARG(w->name));
    if (gnutls_x509_crt_get_dn_by_oid(crt, GNUTLS_OID_X520_COMMON_NAME, 0, 0, common, &n) == 0 &&
        host_matches(str_of(common, n), w->name))
        return err_set(err, ERR_IO,
                       NOT_VERIFIED
                       "certificate relies on legacy Common Name field, use SANs instead");
    return err_set(err, ERR_IO,
                   NOT_VERIFIED "certificate is not valid for any names, but wanted to match %.*s",
                   STR_ARG(w->name));
}

static bool has_name(gnutls_session_t session, struct str name, struct err *err)
{
    struct wanted_name w = { .type = GNUTLS_SAN_DNSNAME,
                             .name =
                                 str_ends(name, STR(".")) ? str_sub(name, 0, name.n - 1) : name };
    struct buf address = { 0 };
    struct ip ip;
    gnutls_x509_crt_t crt;
    if (!peer_certificate(session, &crt))
        return err_set(err, ERR_IO, NOT_VERIFIED "certificate is not valid");

    if (ip_parse(str_trim_set(name, STR("[]")), &ip)) {
        ip = ip_unmap(&ip);
        ip_write(&address, &ip);
        w = (struct wanted_name){ .type = GNUTLS_SAN_IPADDRESS, .name = buf_view(&address) };
    }

    bool ok = visit_sans(crt, san_matches, &w) || name_mismatch_error(crt, &w, err);
    gnutls_x509_crt_deinit(crt);
    buf_deinit(&w.others);
    buf_deinit(&address);
    return ok;
}

bool tls_verify_server(gnutls_session_t session, unsigned status, struct str name, struct err *err)
{
    if (status & (GNUTLS_CERT_EXPIRED | GNUTLS_CERT_NOT_ACTIVATED))
        return err_set(err, ERR_IO, NOT_VERIFIED "certificate has expired or is not yet valid");
    if (!has_name(session, name, err))
        return false;
    if (status == 0)
        return true;
    if (status & (GNUTLS_CERT_SIGNER_NOT_FOUND | GNUTLS_CERT_SIGNER_NOT_CA))
        return err_set(err, ERR_IO, NOT_VERIFIED "certificate signed by unknown authority");
    if (status & GNUTLS_CERT_PURPOSE_MISMATCH)
        return err_set(err, ERR_IO, NOT_VERIFIED "certificate specifies an incompatible key usage");

    gnutls_datum_t text = { 0 };
    if (gnutls_certificate_verification_status_print(status, GNUTLS_CRT_X509, &text, 0) == 0) {
        err_set(err, ERR_IO, NOT_VERIFIED "%.*s", (int)text.size, text.data);
        gnutls_free(text.data);
        return false;
    }

    return err_set(err, ERR_IO, NOT_VERIFIED "certificate is not valid");
}

/* ---- Error texts ---- */

static const struct {
    gnutls_alert_description_t alert;
    const char *text;
} alert_texts[] = {
    /* Go's crypto/tls */
    { GNUTLS_A_UNEXPECTED_MESSAGE, "unexpected message" },
    { GNUTLS_A_BAD_RECORD_MAC, "bad record MAC" },
    { GNUTLS_A_RECORD_OVERFLOW, "record overflow" },
    { GNUTLS_A_HANDSHAKE_FAILURE, "handshake failure" },
    { GNUTLS_A_BAD_CERTIFICATE, "bad certificate" },
    { GNUTLS_A_UNSUPPORTED_CERTIFICATE, "unsupported certificate" },
    { GNUTLS_A_CERTIFICATE_REVOKED, "revoked certificate" },
    { GNUTLS_A_CERTIFICATE_EXPIRED, "expired certificate" },
    { GNUTLS_A_CERTIFICATE_UNKNOWN, "unknown certificate" },
    { GNUTLS_A_ILLEGAL_PARAMETER, "illegal parameter" },
    { GNUTLS_A_UNKNOWN_CA, "unknown certificate authority" },
    { GNUTLS_A_ACCESS_DENIED, "access denied" },
    { GNUTLS_A_DECODE_ERROR, "error decoding message" },
    { GNUTLS_A_DECRYPT_ERROR, "error decrypting message" },
    { GNUTLS_A_PROTOCOL_VERSION, "protocol version not supported" },
    { GNUTLS_A_INSUFFICIENT_SECURITY, "insufficient security level" },
    { GNUTLS_A_INTERNAL_ERROR, "internal error" },
    { GNUTLS_A_USER_CANCELED, "user canceled" },
    { GNUTLS_A_NO_RENEGOTIATION, "no renegotiation" },
    { GNUTLS_A_UNRECOGNIZED_NAME, "unrecognized name" },
    { GNUTLS_A_CERTIFICATE_REQUIRED, "certificate required" },
    { GNUTLS_A_NO_APPLICATION_PROTOCOL, "no application protocol" },
};

bool tls_explain_error(gnutls_session_t session, int code, struct err *err)
{
    if (code == GNUTLS_E_FATAL_ALERT_RECEIVED || code == GNUTLS_E_WARNING_ALERT_RECEIVED) {
        gnutls_alert_description_t alert = gnutls_alert_get(session);
        for (size_t i = 0; i < ARRAY_LEN(alert_texts); i++)
            if (alert_texts[i].alert == alert)
                return err_set(err, ERR_IO, "remote error: tls: %s", alert_texts[i].text);
        return err_set(err, ERR_IO, "remote error: tls: alert(%d)", (int)alert);
    }

    if (code == GNUTLS_E_PREMATURE_TERMINATION)
        return err_set(err, ERR_IO, "unexpected EOF");
    if (code == GNUTLS_E_PULL_ERROR || code == GNUTLS_E_PUSH_ERROR)
        return err_errno(err, errno ? errno : ECONNRESET, "%s",
                         code == GNUTLS_E_PULL_ERROR ? "read" : "write");
    if (code == GNUTLS_E_UNSUPPORTED_VERSION_PACKET || code == GNUTLS_E_UNEXPECTED_PACKET_LENGTH)
        return err_set(err, ERR_IO, "tls: first record does not look like a TLS handshake");

    return err_set(err, ERR_IO, "tls: %s", gnutls_strerror(code));
}

/* ---- Sessions ---- */

static struct tls_session *session_new(int fd, unsigned flags)
{
    struct tls_session *s = MEM_NEW(struct tls_session);
    int rc = gnutls_init(&s->gnutls, flags | GNUTLS_NONBLOCK | GNUTLS_NO_SIGNAL);
    ASSERT(rc == 0);
    gnutls_transport_set_int(s->gnutls, fd);

    /* The owner of the session enforces deadlines. */
    gnutls_handshake_set_timeout(s->gnutls, GNUTLS_INDEFINITE_TIMEOUT);
    return s;
}

struct tls_client *tls_client_of(gnutls_session_t session)
{
    struct tls_session *s = gnutls_db_get_ptr(session);
    ASSERT(s && s->client);
    return s->client;
}

/* Verifies the server certificate. Returns 0 to accept it; otherwise stores the reason in the
 * session. */
static int verify_server(gnutls_session_t gnutls)
{
    struct tls_session *s = gnutls_db_get_ptr(gnutls);
    if (s->client->insecure)
        return 0;
    unsigned status = 0;
    char purpose[] = GNUTLS_KP_TLS_WWW_SERVER;
    gnutls_typed_vdata_st data = { .type = GNUTLS_DT_KEY_PURPOSE_OID,
                                   .data = (unsigned char *)purpose };
    int rc = gnutls_certificate_verify_peers(gnutls, &data, 1, &status);
    return !(rc == 0 ? tls_verify_server(gnutls, status, s->name, &s->rejected)
                     : tls_explain_error(gnutls, rc, &s->rejected));
}

struct tls_session *tls_session_client(struct tls_client *c, int fd, struct str server_name)
{
    struct tls_session *s = session_new(fd, GNUTLS_CLIENT);
    s->client = tls_client_retain(c);
    struct str name = c->server_name.n ? c->server_name : server_name;
    char *copy = mem_alloc(name.n + 1);
    memcpy(copy, name.p ? name.p : "", name.n);
    s->name = str_of(copy, name.n);
    struct ip ip;
    if (name.n && !ip_parse(name, &ip))
        gnutls_server_name_set(s->gnutls, GNUTLS_NAME_DNS, copy, name.n);
    gnutls_db_set_ptr(s->gnutls, s);
    gnutls_session_set_verify_function(s->gnutls, verify_server);
    tls_ignore_peer_key_usage(s->gnutls);
    int rc = gnutls_priority_set(s->gnutls, c->priority);
    ASSERT(rc == 0);
    rc = gnutls_credentials_set(s->gnutls, GNUTLS_CRD_CERTIFICATE, c->cred);
    ASSERT(rc == 0);
    return s;
}

struct tls_session *tls_session_server(struct tls_server *server, int fd)
{
    struct tls_session *s = session_new(fd, GNUTLS_SERVER);
    s->server = tls_server_retain(server);
    bool ok = tls_server_apply(server, s->gnutls);
    ASSERT(ok);
    return s;
}

void tls_session_http2(struct tls_session *s)
{
    unsigned char name[] = "h2";
    const gnutls_datum_t h2 = { name, 2 };
    gnutls_alpn_set_protocols(s->gnutls, &h2, 1, 0);
}

void tls_session_free(struct tls_session *s)
{
    if (!s)
        return;
    gnutls_deinit(s->gnutls);
    tls_client_release(s->client);
    tls_server_release(s->server);
    mem_free((void *)(uintptr_t)s->name.p);
    mem_free(s);
}

static enum tls_result blocked_direction(struct tls_session *s)
{
    return gnutls_record_get_direction(s->gnutls) ? TLS_WANT_WRITE : TLS_WANT_READ;
}

enum tls_result tls_session_handshake(struct tls_session *s, struct err *err)
{
    for (;;) {
        int rc = gnutls_handshake(s->gnutls);
        if (rc == GNUTLS_E_SUCCESS) {
            s->handshake_done = true;
            return TLS_DONE;
        }
        if (rc == GNUTLS_E_AGAIN)
            return blocked_direction(s);
        if (!gnutls_error_is_fatal(rc))
            continue;
        if (s->rejected.code != ERR_NONE)
            *err = s->rejected;
        else if (rc == GNUTLS_E_PREMATURE_TERMINATION)
            err_set(err, ERR_IO, "EOF");
        else
            tls_explain_error(s->gnutls, rc, err);
        gnutls_alert_send_appropriate(s->gnutls, rc);
        return TLS_FAILED;
    }
}

enum tls_result tls_session_read(struct tls_session *s, void *p, size_t n, size_t *got,
                                 struct err *err)
{
    ASSERT(s->handshake_done);
    for (;;) {
        ssize_t rc = gnutls_record_recv(s->gnutls, p, n);
        if (rc > 0) {
            *got = (size_t)rc;
            return TLS_DONE;
        }
        if (rc == 0 || rc == GNUTLS_E_PREMATURE_TERMINATION)
            /* Many peers close without close_notify. The application protocol detects truncation.
             */
            return TLS_CLOSED;
        if (rc == GNUTLS_E_AGAIN)
            return blocked_direction(s);
        if (!gnutls_error_is_fatal((int)rc))
            continue;
        tls_explain_error(s->gnutls, (int)rc, err);
        return TLS_FAILED;
    }
}

enum tls_result tls_session_write(struct tls_session *s, const void *p, size_t n, struct err *err)
{
    ASSERT(s->handshake_done);
    ssize_t rc;
    do
        rc = gnutls_record_send(s->gnutls, p, n);
    while (rc == GNUTLS_E_INTERRUPTED);

    if (rc >= 0) {
        ASSERT((size_t)rc == n); /* A record is always written completely. */
        return TLS_DONE;
    }

    if (rc == GNUTLS_E_AGAIN)
        return TLS_WANT_WRITE;
    tls_explain_error(s->gnutls, (int)rc, err);
    return TLS_FAILED;
}

enum tls_result tls_session_end(struct tls_session *s)
{
    if (!s->handshake_done)
        return TLS_DONE;
    int rc = gnutls_bye(s->gnutls, GNUTLS_SHUT_WR);
    return rc == GNUTLS_E_AGAIN ? TLS_WANT_WRITE : TLS_DONE;
}

bool tls_session_pending(const struct tls_session *s)
{
    return gnutls_record_check_pending(s->gnutls) > 0;
}
