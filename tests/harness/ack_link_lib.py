"""Keys and tokens of acknowledgement links, computed independently of the server."""

import base64
import hashlib
import os


def new_key():
    return base64.b64encode(os.urandom(32)).decode()


def shifted(target, key, seconds):
    """Returns the link that a server with this key would have made `seconds` later."""
    start, token = target.split("=")
    claim = bytes.fromhex(token[:16]) + (int(token[16:28], 16) + seconds * 1000).to_bytes(6)
    purpose = b"tocsin acknowledgement link 1"
    derived = hashlib.blake2b(purpose, key=base64.b64decode(key), digest_size=32).digest()
    return f"{start}={(claim + hashlib.blake2b(claim, key=derived, digest_size=16).digest()).hex()}"


def altered(target):
    return target[:-1] + ("0" if target[-1] != "0" else "1")
