"""The inputs that are kept for a fuzz target.

corpus/NAME/     seeds made by hand, and inputs that once failed: a file each, kept for good
corpus/NAME.txt  few short inputs that reach what the search has reached: a line each, percent-encoded; `./dev fuzz --keep` renews it

A search is not repeatable, whatever its seed: libFuzzer learns from compared values, addresses among them. So `./dev test` runs
the kept inputs, and fails only for what was changed; `./dev fuzz` and `./dev test --long` search from there.
"""
import os
import string
import subprocess
import tempfile
import urllib.parse

KEPT = os.path.join(os.path.dirname(os.path.abspath(__file__)), "corpus")
INPUT_BYTES_MAX, FILE_BYTES_MAX = 600, 24000


def folders(name):
    """Folders with the kept inputs as files."""
    by_hand, packed, unpacked = os.path.join(KEPT, name), os.path.join(KEPT, name + ".txt"), tempfile.mkdtemp()
    if os.path.exists(packed):
        with open(packed, encoding="ascii") as lines:
            for number, line in enumerate(lines, 1):
                with open(os.path.join(unpacked, f"line-{number}"), "wb") as f:
                    f.write(urllib.parse.unquote_to_bytes(line.rstrip("\n")))
    return [unpacked] + ([by_hand] if os.path.isdir(by_hand) else [])


def keep(program, found):
    """Chooses among the kept inputs and those in the folder `found`."""
    name, chosen, lines = os.path.basename(program), tempfile.mkdtemp(), []
    subprocess.run([program, "-set_cover_merge=1", "-use_counters=0", f"-max_len={INPUT_BYTES_MAX}", f"-artifact_prefix={found}-",
                    chosen, found, folders(name)[0]], check=True, capture_output=True)
    for entry in os.scandir(chosen):
        with open(entry, "rb") as f:
            lines.append(urllib.parse.quote_from_bytes(f.read(), string.punctuation.replace("%", " ")) + "\n")
    lines.sort(key=len)
    while sum(map(len, lines)) > FILE_BYTES_MAX:
        lines.pop()
    with open(os.path.join(KEPT, name + ".txt"), "w", encoding="ascii") as f:
        f.writelines(sorted(lines))
