"""The faults of a single HTTP exchange. Each takes the request, the correct response and a random
generator, and returns the response to send instead. services.py has the faults of a whole service.
"""

import dataclasses
import gzip
import time
from dataclasses import replace

JSON = {"content-type": "application/json"}
FAULTS = []


@dataclasses.dataclass
class Request:
    method: str
    path: str
    headers: dict  # The names are in lowercase.
    body: bytes = b""


@dataclasses.dataclass
class Response:
    """`ending` is "complete", or else "stall" or "reset", which happen after half of the body. With
    status 0, they happen before the headers.
    """

    status: int = 200
    body: bytes = b""
    headers: dict = dataclasses.field(default_factory=JSON.copy)
    ending: str = "complete"

    def header_list(self):
        return list({"content-length": str(len(self.body)), **self.headers}.items())

    def sent_body(self):
        return self.body if self.ending == "complete" else self.body[: len(self.body) // 2]


def fault(function):
    FAULTS.append(function)
    return function


def random_size(rng):
    """Returns 256 bytes to 1 MiB, with each order of magnitude equally likely."""
    return int(2 ** rng.uniform(8, 20))


@fault
def delay(request, response, rng):
    time.sleep(rng.uniform(0, 2))
    return response


@fault
def stall(request, response, rng):
    """Stops responding before the headers (status 0) or after half of the body."""
    return replace(response, status=rng.choice([0, 200]), ending="stall")


@fault
def reset(request, response, rng):
    """Resets the exchange before the headers (status 0) or after half of the body."""
    return replace(response, status=rng.choice([0, 200]), ending="reset")


@fault
def redirect(request, response, rng):
    """Redirects to the same path, another path, a closed port, or an invalid or empty URL."""
    location = rng.choice([request.path, "/moved", "http://127.0.0.1:1/", "http://[", ""])
    return Response(rng.choice([301, 302, 303, 307, 308]), headers={"location": location})


@fault
def rate_limit(request, response, rng):
    return Response(429, headers={"retry-after": rng.choice(["1", "3", "-1", "soon"])})


@fault
def error_page(request, response, rng):
    page = b"<html>Unavailable".ljust(random_size(rng), b".")
    return Response(rng.choice([401, 404, 500, 502, 503]), page, {"content-type": "text/html"})


@fault
def quote_credentials(request, response, rng):
    """Echoes the path and the Authorization header in an error. tocsin must not reveal them."""
    text = f"Cannot {request.method} {request.path} as {request.headers.get('authorization')}"
    return Response(rng.choice([400, 500]), text.encode())


@fault
def large_body(request, response, rng):
    return replace(response, body=response.body + b"\n" * random_size(rng))


@fault
def malformed_body(request, response, rng):
    """Truncates the body, and may append random bytes or deeply nested JSON arrays."""
    start = response.body[: rng.randint(0, len(response.body))]
    rest = rng.choice([b"", rng.randbytes(200), b"[" * random_size(rng)])
    return replace(response, body=start + rest)


@fault
def compressed_body(request, response, rng):
    """Pads the body and compresses it with gzip. Half of the time, the stream is truncated."""
    body = gzip.compress(response.body + b"\n" * random_size(rng), 1)
    headers = {**response.headers, "content-encoding": "gzip"}
    return Response(response.status, rng.choice([body, body[:-12]]), headers)


@fault
def malformed_headers(request, response, rng):
    """Declares a wrong length, a chunked encoding that is not used, or a very long content type."""
    headers = [
        {"content-length": rng.choice(["-1", "1", "9" * 20])},
        {"transfer-encoding": "chunked"},
        {"content-type": "x" * min(random_size(rng), 20000)},
    ]
    return replace(response, headers=rng.choice(headers))
