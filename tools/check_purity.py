"""Checks that decision logic performs no I/O.

usage: tools/check_purity.py BUILD_DIRECTORY

Only the modules in IO_MODULES and files named *_io.c may use a clock, a socket, a file, a thread or
a source of randomness. The check reads the undefined symbols of each object file, prints every
forbidden call, and ends with "N passed, N failed", counting object files.
"""

import glob
import os
import re
import subprocess
import sys

IO_MODULES = re.compile(r"io_(?!http$|auth$|smtp$).*|flags|api_web|server.*|thanos|cmd_.*|testlib")
OUTSIDE = {
    "a clock": "clock_gettime gettimeofday time nanosleep usleep sleep localtime localtime_r",
    "a socket": "socket connect bind listen accept accept4 send sendto sendmsg recv recvfrom recvmsg poll epoll_wait getaddrinfo",
    "a file": "open open64 openat fopen fopen64 rename unlink mkdir opendir stat stat64 read write pread pwrite fsync mmap getenv",
    "a thread": "pthread_create pthread_cond_wait pthread_cond_timedwait fork",
    "randomness": "getrandom getentropy rand random randombytes_buf randombytes_uniform",
}
WHAT = {symbol: what for what, symbols in OUTSIDE.items() for symbol in symbols.split()}
ALLOWED = {
    ("base", "log.c", "getenv"),
    ("base", "log.c", "write"),  # The logger writes its own output.
    ("base", "log.c", "poll"),  # It waits when the pipe is full.
    ("base", "stopwatch.c", "clock_gettime"),  # Only used for measurements.
    ("base_crypto", "aead.c", "randombytes_buf"),  # Generates nonces.
}


def main():
    libraries = sorted(glob.glob(os.path.join(sys.argv[1], "libtocsin_*.a")))
    if not libraries:
        sys.exit(f"no libraries in {sys.argv[1]}")
    passed = failed = 0
    for library in libraries:
        module = re.sub(r"^libtocsin_|\.a$", "", os.path.basename(library))
        if IO_MODULES.fullmatch(module):
            continue
        source, bad = None, []
        for line in subprocess.run(
            ["nm", "-u", library], capture_output=True, text=True, check=True
        ).stdout.splitlines() + [".o:"]:
            if line.endswith(".o:"):
                if source:
                    passed, failed = passed + (not bad), failed + bool(bad)
                source, bad = line[:-3], []
                continue
            symbol = line.split()[-1].split("@")[0] if line.strip() else ""
            if (
                symbol in WHAT
                and not source.endswith("_io.c")
                and (module, source, symbol) not in ALLOWED
            ):
                bad.append(symbol)
                print(f"{module}: {source}: calls {WHAT[symbol]}: {symbol}()")
    print(f"{passed} passed, {failed} failed")
    sys.exit(1 if failed else 0)


if __name__ == "__main__":
    main()
