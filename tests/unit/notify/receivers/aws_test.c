/* Tests how the SNS integration obtains AWS credentials from the environment, instance metadata, a
 * container endpoint and a web identity. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "unit/notify/receivers/fixture.h"

/* The environment variables of a test, as "NAME=value". The list ends with NULL. */
static const char *const *variables;

static struct str look_up_variable(const char *name)
{
    const size_t length = strlen(name);
    for (const char *const *variable = variables; *variable; variable++)
        if (strncmp(*variable, name, length) == 0 && (*variable)[length] == '=')
            return str_c(*variable + length + 1);
    return STR_EMPTY;
}

/* Sets the variables until the end of the enclosing block. */
#define SET_ENVIRONMENT(...) (variables = (const char *const[]){ __VA_ARGS__, NULL })

static void configure_sns(const char *yaml)
{
    static const char *const none[] = { NULL };
    configure(RECEIVER_SNS, yaml);
    variables = none;
    drive.env.environment = look_up_variable;
}

#define CONFIG_WITHOUT_KEYS "api_url: http://sns\ntopic_arn: t\nsigv4: {region: r}\n"
#define INSTANCE_CREDENTIALS_JSON                                                                  \
    "{\"Code\":\"Success\",\"AccessKeyId\":\"instance-key\",\"SecretAccessKey\":\"instance-"       \
    "secret\",\"Token\":\"instance-token\","                                                       \
    "\"Extra\":{\"a\":1},"                                                                         \
    "\"Expiration\":\"2023-11-15T00:00:00Z\"}"

/* Checks that the pending request goes to SNS and is signed with this access key ID and session
 * token. The signature's scope has the fixture's date and the region "r". */
static void assert_publishes_with(const char *key, const char *token)
{
    char credential[64];
    snprintf(credential, sizeof credential, "Credential=%s/20231114/r/sns/aws4_request", key);
    assert_str(request.url, "http://sns/");
    assert_contains(request_header("Authorization"), credential);
    assert_str(request_header("X-Amz-Security-Token"), token);
}

/* The environment has both keys and a container endpoint. The first request already publishes with
 * those keys, so no credentials are fetched. */
static void aws_environment_keys_override_the_container_endpoint(void **state)
{
    (void)state;
    configure_sns(CONFIG_WITHOUT_KEYS);
    SET_ENVIRONMENT("AWS_ACCESS_KEY_ID=env-key", "AWS_SECRET_ACCESS_KEY=env-secret",
                    "AWS_SESSION_TOKEN=env-token", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=/c");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_publishes_with("env-key", "env-token");
}

static void aws_environment_keys_override_instance_metadata(void **state)
{
    (void)state;
    configure_sns(CONFIG_WITHOUT_KEYS);
    SET_ENVIRONMENT("AWS_ACCESS_KEY_ID=env-key", "AWS_SECRET_ACCESS_KEY=env-secret",
                    "AWS_SESSION_TOKEN=env-token",
                    "AWS_EC2_METADATA_SERVICE_ENDPOINT=http://imds:8/");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_publishes_with("env-key", "env-token");
}

/* IMDSv2 takes three requests: for a session token, for the role name, and for the credentials of
 * that role. The credentials in the response expire at 2023-11-15T00:00:00Z. */
static void aws_instance_metadata_uses_token_and_caches_keys(void **state)
{
    (void)state;
    configure_sns(CONFIG_WITHOUT_KEYS "http_config: {basic_auth: {username: u, password: p}}\n");
    SET_ENVIRONMENT("AWS_EC2_METADATA_SERVICE_ENDPOINT=http://imds:8/");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.method, "PUT");
    assert_str(request.url, "http://imds:8/latest/api/token");
    assert_str(request_header("X-Aws-Ec2-Metadata-Token-Ttl-Seconds"), "21600");
    assert_null(request.http); /* The receiver's proxy and authorization are not used. */

    assert_int_equal(respond(200, "TOKEN"), SEND_REQUEST);
    assert_str(request.url, "http://imds:8/latest/meta-data/iam/security-credentials/");
    assert_str(request_header("X-Aws-Ec2-Metadata-Token"), "TOKEN");

    assert_int_equal(respond(200, "the-role\nanother\n"), SEND_REQUEST);
    assert_str(request.url, "http://imds:8/latest/meta-data/iam/security-credentials/the-role");

    assert_int_equal(respond(200, INSTANCE_CREDENTIALS_JSON), SEND_REQUEST);
    assert_publishes_with("instance-key", "instance-token");
    assert_int_equal(respond(200, ""), SEND_DONE);

    /* The next attempt publishes with the cached credentials. */
    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_publishes_with("instance-key", "instance-token");

    /* Five minutes before the credentials expire, an attempt requests a new token. */
    attempt->now.s = 1700006100;
    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.method, "PUT");
}

/* The request for an IMDSv2 token times out, so the role is requested without a token. */
static void aws_instance_without_tokens_falls_back_to_imdsv1(void **state)
{
    (void)state;
    configure_sns(CONFIG_WITHOUT_KEYS);

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_int_equal(fail_request(TIMED_OUT), SEND_REQUEST);
    assert_str(request.url, "http://169.254.169.254/latest/meta-data/iam/security-credentials/");
    assert_str(request_header("X-Aws-Ec2-Metadata-Token"), "");

    assert_int_equal(respond(404, ""), SEND_RETRY);
    assert_string_equal(failure.err.text,
                        "could not get SigV4 credentials: no EC2 IMDS role found: status 404");
}

/* The request for an IMDSv2 token gets status 404, and no request without a token follows. */
static void aws_fallback_to_imdsv1_can_be_disabled(void **state)
{
    (void)state;
    configure_sns(CONFIG_WITHOUT_KEYS);
    SET_ENVIRONMENT("AWS_EC2_METADATA_V1_DISABLED=true");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_int_equal(respond(404, ""), SEND_RETRY);
    assert_string_equal(failure.err.text,
                        "could not get SigV4 credentials: no EC2 IMDS token: status 404");
}

static void aws_instance_metadata_can_be_disabled(void **state)
{
    (void)state;
    configure_sns(CONFIG_WITHOUT_KEYS);
    SET_ENVIRONMENT("AWS_EC2_METADATA_DISABLED=TRUE");

    assert_int_equal(start_attempt(), SEND_RETRY);
    assert_string_equal(failure.err.text,
                        "could not get SigV4 credentials: no valid credential sources found");
}

static void aws_relative_container_uri_uses_the_link_local_host(void **state)
{
    (void)state;
    configure_sns(CONFIG_WITHOUT_KEYS);
    SET_ENVIRONMENT("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=/v2/x");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.url, "http://169.254.170.2/v2/x");
}

/* The credentials endpoint returns status 500, truncated JSON and an error document, each of which
 * is a temporary failure. The fourth attempt gets credentials and publishes. */
static void aws_container_endpoint_gets_its_token_and_is_retried(void **state)
{
    (void)state;
    configure_sns(CONFIG_WITHOUT_KEYS);
    SET_ENVIRONMENT("AWS_CONTAINER_CREDENTIALS_FULL_URI=http://127.0.0.1:9/k",
                    "AWS_CONTAINER_AUTHORIZATION_TOKEN=tok");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.url, "http://127.0.0.1:9/k");
    assert_str(request_header("Authorization"), "tok");
    assert_int_equal(respond(500, ""), SEND_RETRY);

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_int_equal(respond(200, "{\"AccessKeyId\":\"instance-key\""), SEND_RETRY);

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_int_equal(respond(200, "{\"Code\":\"Throttled\",\"Message\":\"later\"}"), SEND_RETRY);
    assert_string_equal(failure.err.text, "could not get SigV4 credentials: Throttled: later");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_int_equal(respond(200, INSTANCE_CREDENTIALS_JSON), SEND_REQUEST);
    assert_publishes_with("instance-key", "instance-token");
}

/* The simulated file /secret ends with a newline. */
static void aws_container_token_with_a_newline_is_rejected(void **state)
{
    (void)state;
    configure_sns(CONFIG_WITHOUT_KEYS);
    SET_ENVIRONMENT("AWS_CONTAINER_CREDENTIALS_FULL_URI=https://anywhere/k",
                    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=/secret");

    assert_int_equal(start_attempt(), SEND_RETRY);
    assert_string_equal(
        failure.err.text,
        "could not get SigV4 credentials: authorization token contains invalid newline sequence");
}

static void aws_remote_container_endpoint_needs_https(void **state)
{
    (void)state;
    configure_sns(CONFIG_WITHOUT_KEYS);
    SET_ENVIRONMENT("AWS_CONTAINER_CREDENTIALS_FULL_URI=http://elsewhere.example/k");

    assert_int_equal(start_attempt(), SEND_RETRY);
    assert_string_equal(failure.err.text,
                        "could not get SigV4 credentials: invalid endpoint host, "
                        "\"elsewhere.example\", only loopback/ecs/eks hosts are allowed.");
}

/* The token in /secret, " from file \n", is exchanged for the web keys. Those sign the request for
 * the configured role, whose keys sign the message. */
static void aws_web_identity_yields_credentials_then_assumes_role(void **state)
{
    (void)state;
    static const char response[] =
        "<A><AccessKeyId>web-key</AccessKeyId><SecretAccessKey>web-secret</"
        "SecretAccessKey><SessionToken>web-token</SessionToken><Expiration>2023-11-15T00:00:00Z</"
        "Expiration></A>";
    configure_sns("api_url: http://sns\n"
                  "topic_arn: t\n"
                  "sigv4: {region: r, role_arn: 'arn:on-top'}\n");

    SET_ENVIRONMENT("AWS_WEB_IDENTITY_TOKEN_FILE=/secret", "AWS_ROLE_ARN=arn:web",
                    "AWS_ROLE_SESSION_NAME=me", "AWS_ENDPOINT_URL_STS=http://sts.test");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.url, "http://sts.test/");
    assert_contains(request.body,
                    "Action=AssumeRoleWithWebIdentity&RoleArn=arn%3Aweb&RoleSessionName=me"
                    "&Version=2011-06-15&WebIdentityToken=+from+file+%0A");

    /* There are no credentials to sign with yet. */
    assert_str(request_header("Authorization"), "");

    assert_int_equal(respond(200, response), SEND_REQUEST);
    assert_contains(request.body, "Action=AssumeRole&RoleArn=arn%3Aon-top&");
    assert_contains(request_header("Authorization"),
                    "Credential=web-key/20231114/r/sts/aws4_request");

    assert_int_equal(respond(200,
                             "<AccessKeyId>role-key</AccessKeyId><SecretAccessKey>role-secret</"
                             "SecretAccessKey><SessionToken>role-token</SessionToken>"),
                     SEND_REQUEST);
    assert_publishes_with("role-key", "role-token");

    assert_int_equal(start_attempt(), SEND_REQUEST); /* Both are cached. */
    assert_publishes_with("role-key", "role-token");
}

static void rejected_aws_web_identity_is_retried(void **state)
{
    (void)state;
    configure_sns(CONFIG_WITHOUT_KEYS);
    SET_ENVIRONMENT("AWS_WEB_IDENTITY_TOKEN_FILE=/secret", "AWS_ROLE_ARN=arn:web");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.url, "https://sts.r.amazonaws.com/");
    assert_int_equal(respond(403, "<E><Message>expired</Message></E>"), SEND_RETRY);
    assert_string_equal(failure.err.text, "unexpected status code 403: expired");
}

static void missing_aws_web_identity_file_is_retried(void **state)
{
    (void)state;
    configure_sns(CONFIG_WITHOUT_KEYS);
    SET_ENVIRONMENT("AWS_WEB_IDENTITY_TOKEN_FILE=/nowhere", "AWS_ROLE_ARN=arn:web");

    assert_int_equal(start_attempt(), SEND_RETRY);
    assert_contains(err_text(&failure.err), "unable to read file at /nowhere");
}

#define TEST(name) cmocka_unit_test_teardown(name, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(aws_environment_keys_override_the_container_endpoint),
        TEST(aws_environment_keys_override_instance_metadata),
        TEST(aws_instance_metadata_uses_token_and_caches_keys),
        TEST(aws_instance_without_tokens_falls_back_to_imdsv1),
        TEST(aws_fallback_to_imdsv1_can_be_disabled),
        TEST(aws_instance_metadata_can_be_disabled),
        TEST(aws_relative_container_uri_uses_the_link_local_host),
        TEST(aws_container_endpoint_gets_its_token_and_is_retried),
        TEST(aws_container_token_with_a_newline_is_rejected),
        TEST(aws_remote_container_endpoint_needs_https),
        TEST(aws_web_identity_yields_credentials_then_assumes_role),
        TEST(rejected_aws_web_identity_is_retried),
        TEST(missing_aws_web_identity_file_is_retried),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
