#!/usr/bin/env python3
"""Apply one case of wal-corrupt/cases-summary.json to an unpacked copy of base.tar.gz.

usage: mutate.py CASES.json CASE DATADIR
ops: ["xor",F,off,hex1]  ["zero",F,off,n]  ["write",F,off,hex]  ["trunc",F,size]  ["append",F,hex]
     ["rm",F]  ["rmdir",D]  ["append_record",F,hex]            framed as a full record, flag byte 1
     ["append_record_flag",F,flagbyte,hex]                     framed with the given first byte
"""

import sys, os, json, shutil, struct, gzip


def crc32c(data):
    """The Castagnoli CRC (RFC 3720, appendix B.4), computed bit by bit."""
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


# Frames x as a WAL record: the flag byte, a 16-bit length, the CRC and the data.
def frame(flag, x):
    return bytes([flag]) + struct.pack(">HI", len(x), crc32c(x)) + x


def apply(d, ops):
    """Damages the data directory d. Each op is [name, relative path, arguments...]."""
    for op in ops:
        p = os.path.join(d, op[1])
        if op[0] == "rm":
            os.remove(p)
            continue
        if op[0] == "rmdir":
            shutil.rmtree(p)
            continue
        b = bytearray(open(p, "rb").read())
        if op[0] == "trunc":
            b = b[: op[2]] + bytes(max(0, op[2] - len(b)))
        elif op[0] == "xor":
            b[op[2]] ^= int(op[3], 16)
        elif op[0] == "zero":
            b[op[2] : op[2] + op[3]] = bytes(op[3])
        elif op[0] == "write":
            x = bytes.fromhex(op[3])
            b[op[2] : op[2] + len(x)] = x
        elif op[0] == "append":
            b += bytes.fromhex(op[2])
        elif op[0] == "append_record":
            b += frame(1, bytes.fromhex(op[2]))
        elif op[0] == "append_record_flag":
            b += frame(op[2], bytes.fromhex(op[3]))
        else:
            raise SystemExit("unknown op %r" % op)
        open(p, "wb").write(b)


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    c = json.load((gzip.open if sys.argv[1].endswith(".gz") else open)(sys.argv[1], "rb"))
    apply(sys.argv[3], c.get("cases", c)[sys.argv[2]]["ops"])
