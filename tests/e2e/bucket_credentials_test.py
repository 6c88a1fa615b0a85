"""Tests which credentials a bucket sends. Thanos 0.43 accepts the same configurations."""

import json
import pathlib

import pytest
from harness import TOCSINCTL, run, scratch
from s3_server import S3


class RecordingS3(S3):
    """Records the Authorization header of each request."""

    def __init__(self):
        self.authorizations = []
        super().__init__()

    def serve(self, request, body):
        self.authorizations.append(request.headers.get("Authorization", ""))
        super().serve(request, body)


def list_bucket(kind, config, **variables):
    """Lists a bucket without the credentials of the machine, and returns the status and stderr."""
    assignments = [f"{name}={value}" for name, value in variables.items()]
    objstore = json.dumps({"type": kind, "config": {"bucket": "b", **config}})
    code, _, errors = run(
        ["env", "-i", "AWS_EC2_METADATA_DISABLED=true", *assignments]
        + [TOCSINCTL, "bucket", "ls", f"--objstore.config={objstore}"]
    )
    return code, errors


@pytest.mark.parametrize(
    "config, variables, key",
    [
        ({}, {}, None),
        ({}, {"AWS_ACCESS_KEY": "short", "AWS_SECRET_KEY": "s"}, "short"),
        ({"aws_sdk_auth": True}, {}, "configured"),
    ],
)
def test_s3_request_is_signed_with_the_first_key_found(config, variables, key):
    s3, file = RecordingS3(), pathlib.Path(scratch(), "config")
    file.write_text("[default]\naws_access_key_id = configured\naws_secret_access_key = s\n")
    config = {"endpoint": s3.address + "/", "insecure": True, "region": "r", **config}

    code, errors = list_bucket("S3", config, AWS_CONFIG_FILE=file, **variables)
    assert code == 0 and s3.authorizations, errors
    for header in s3.authorizations:
        assert f"Credential={key}/" in header if key else header == ""


def test_s3_with_sdk_auth_requires_credentials():
    config = {"endpoint": RecordingS3().address, "insecure": True, "region": "r"}
    code, errors = list_bucket("S3", {**config, "aws_sdk_auth": True})
    assert code != 0 and "could not get SigV4 credentials" in errors, errors
