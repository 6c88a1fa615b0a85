"""Compares the Thanos roles with the real Thanos (--thanos) on identical file system buckets.

It measures a full compaction, the start of a store gateway with many blocks, and a query over all
blocks through the store gateway and the querier.
"""

import json
import os
import random
import shutil
import subprocess
import time
import urllib.parse

from harness import Peer, free_port, scratch, show, timed

HOUR, STEP = 3600, 300
START = 1740787200  # midnight
ALPHABET = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"


def backfill(tocsinctl, directory):
    subprocess.run(
        [
            tocsinctl,
            "tsdb",
            "create-blocks-from",
            "openmetrics",
            directory + "/page",
            directory + "/blocks",
        ],
        check=True,
        stdout=subprocess.DEVNULL,
    )


def make_blocks(tocsinctl, days, series):
    """Creates the two-hour blocks of one server."""
    directory, chance = scratch(), random.Random(1)
    page = os.path.join(directory, "page")
    growth = [chance.randrange(100) for _ in range(9973)]
    for day in range(days):
        start = START + day * 24 * HOUR
        times = [
            (t, t // STEP * 50 + growth[t // STEP % 9973])
            for t in range(start, start + 24 * HOUR, STEP)
        ]
        with open(page, "w", encoding="ascii") as f:
            f.write("# TYPE m counter\n")
            for n in range(series):
                name = f'm_total{{instance="i{n % 50}",job="bench",n="{n}"}}'
                f.write("".join([f"{name} {v + n * t % 7} {t}\n" for t, v in times]))
            f.write("# EOF\n")
        backfill(tocsinctl, directory)
    os.unlink(page)
    return blocks_in(directory)


def make_wide_blocks(tocsinctl, targets):
    """Creates enough blocks for one compaction, from targets with 1,000 series each."""
    directory = scratch()
    with open(directory + "/page", "w", encoding="ascii") as f:
        for t in range(START, START + 10 * HOUR, 2 * HOUR):
            f.writelines(
                f'm{n % 100}{{code="{n // 100}",instance="i{target}",job="bench"}} 1 {t}\n'
                for target in range(targets)
                for n in range(1000)
            )
        f.write("# EOF\n")
    backfill(tocsinctl, directory)
    return blocks_in(directory)


def blocks_in(directory):
    return [
        os.path.join(directory, "blocks", b)
        for b in sorted(os.listdir(directory + "/blocks"))
        if os.path.exists(f"{directory}/blocks/{b}/meta.json")
    ]


def add(bucket, block, server, ulid):
    """Adds a block to the bucket as that server would upload it, sharing the data files."""
    to = os.path.join(bucket, ulid)
    shutil.copytree(block, to, copy_function=os.link)
    with open(block + "/meta.json", encoding="utf-8") as f:
        meta = json.load(f)
    meta["minTime"] -= meta["minTime"] % (2 * HOUR * 1000)
    meta["maxTime"] = meta["minTime"] + 2 * HOUR * 1000
    meta["ulid"], meta["compaction"]["sources"] = ulid, [ulid]
    meta["thanos"] = {
        "labels": {"server": server},
        "downsample": {"resolution": 0},
        "source": "sidecar",
        "version": 1,
    }
    os.unlink(to + "/meta.json")
    with open(to + "/meta.json", "w", encoding="utf-8") as f:
        json.dump(meta, f)


def bucket_of(blocks, servers=1):
    bucket, chance = scratch(), random.Random(2)
    for server in range(servers):
        for block in blocks:
            add(
                bucket,
                block,
                f"s{server}",
                "01JN" + "".join(chance.choice(ALPHABET) for _ in range(22)),
            )
    return bucket


def config(bucket):
    path = os.path.join(scratch(), "objstore.yml")
    with open(path, "w", encoding="utf-8") as f:
        f.write(f"{{type: FILESYSTEM, config: {{directory: {bucket}}}}}\n")
    return "--objstore.config-file=" + path


def compacting(binary, blocks):
    """Returns the CPU seconds and peak resident MiB needed to compact the two-hour blocks
    completely.
    """
    argv = [
        binary,
        "compact",
        "--http-address=127.0.0.1:0",
        f"--data-dir={scratch()}",
        config(bucket_of(blocks)),
        "--consistency-delay=0s",
        "--log.level=error",
    ]
    with subprocess.Popen(argv, stdout=subprocess.DEVNULL) as p:
        ended = peak = 0
        while not ended:  # ru_maxrss would include this interpreter's memory.
            with open(f"/proc/{p.pid}/status", encoding="ascii") as f:
                peak = next((int(line.split()[1]) for line in f if line.startswith("VmHWM")), peak)
            time.sleep(0.005)
            ended, status, usage = os.wait4(p.pid, os.WNOHANG)
        p.returncode = os.waitstatus_to_exitcode(status)
    if p.returncode:
        raise SystemExit(f"{binary} compact: {p.returncode}")
    return usage.ru_utime + usage.ru_stime, peak / 1024


def role(binary, name, *more):
    grpc = free_port()
    peer = Peer(
        binary,
        name,
        [
            name,
            "--http-address=127.0.0.1:{port}",
            f"--grpc-address=127.0.0.1:{grpc}",
            "--log.level=error",
            *more,
        ],
    )
    peer.grpc = grpc
    return peer


def starting(binary, blocks, servers):
    """Returns the seconds until a store gateway is ready, and its resident MiB at that time."""
    store = role(binary, "store", config(bucket_of(blocks, servers)), f"--data-dir={scratch()}")
    figures = store.ready_ms / 1000, store.memory()[0]
    store.stop()
    return figures


def query_benchmark(binary, blocks, days):
    """Returns the duration of a query over all data, and the CPU seconds of the store gateway and
    querier.
    """
    store = role(binary, "store", config(bucket_of(blocks)), f"--data-dir={scratch()}")
    querier = role(binary, "query", f"--endpoint=127.0.0.1:{store.grpc}")
    end = START + days * 24 * HOUR
    path = "/api/v1/query_range?" + urllib.parse.urlencode(
        {
            "query": "sum by (instance) (rate(m_total[1h]))",
            "start": START,
            "end": end,
            "step": 6 * HOUR,
        }
    )
    deadline = time.monotonic() + 30
    while not json.loads(querier.call("GET", path))["data"]["result"]:
        if time.monotonic() > deadline:
            raise SystemExit(f"{binary} query finds nothing")
        time.sleep(0.1)
    before, rounds = store.cpu() + querier.cpu(), 3
    took = timed(lambda: querier.call("GET", path), rounds)
    cpu = (store.cpu() + querier.cpu() - before) / (
        rounds + 1
    )  # timed() makes one extra call to warm up.
    querier.stop()
    store.stop()
    return took, cpu


def run(opt):
    days, series, many = (6, 300, 300) if opt.quick else (30, 2000, 1000)
    blocks = make_blocks(os.path.join(opt.bin, "tocsinctl"), days, series)
    both = opt.thanos, os.path.join(opt.bin, "tocsin")
    servers = -(-many // len(blocks))
    started = [starting(binary, blocks, servers) for binary in both]
    requested = [query_benchmark(binary, blocks, days) for binary in both]
    compacted = [compacting(binary, blocks) for binary in both]
    smaller = [compacting(binary, blocks[: len(blocks) // 5]) for binary in both]
    by_width = []
    for targets in (series // 50, series // 5):
        wide = make_wide_blocks(os.path.join(opt.bin, "tocsinctl"), targets)
        by_width.append(
            (
                f"the same with 8 hours of {targets},000 series",
                *(compacting(binary, wide)[1] for binary in both),
                "MiB",
                False,
                "",
            )
        )
    show(
        f"Thanos components: {days} days of {series:,} series every {STEP} s, in {len(blocks)} blocks",
        [
            (
                f"store gateway, ready with {servers * len(blocks)} blocks",
                started[0][0],
                started[1][0],
                "s",
                False,
                "2 s",
            ),
            ("memory when ready", started[0][1], started[1][1], "MiB", False, "200 MiB"),
            ("query over everything", requested[0][0], requested[1][0], "s", False, "5x"),
            ("its CPU time, store and querier", requested[0][1], requested[1][1], "s", False, ""),
            (
                "compacting and downsampling, CPU",
                compacted[0][0],
                compacted[1][0],
                "s",
                False,
                "5x",
            ),
            ("peak memory during compaction", compacted[0][1], compacted[1][1], "MiB", False, ""),
            ("the same with a fifth of the days", smaller[0][1], smaller[1][1], "MiB", False, ""),
            *by_width,
        ],
    )
