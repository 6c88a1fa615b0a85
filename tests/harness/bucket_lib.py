"""Creates buckets of TSDB blocks, runs the compactor on them, and reads their contents."""

import json
import os
import shutil

from harness.base import TOCSIN, TOCSINCTL, free_port, run, scratch

START = 1740787200  # midnight
HOUR = 3600


def make_bucket(hours, servers=("a",), step=300, start=START):
    """Creates a bucket with two-hour blocks for each server."""
    bucket = scratch()
    for server in servers:
        directory = scratch()
        page = os.path.join(directory, "page")
        with open(page, "w", encoding="utf-8") as f:
            f.write("# TYPE m gauge\n")
            for series in range(3):
                for t in range(start, start + hours * HOUR, step):
                    f.write(f'm{{n="{series}"}} {t % 9973 + series} {t}\n')
            f.write("# EOF\n")
        code, out, err = run(
            [TOCSINCTL, "tsdb", "create-blocks-from", "openmetrics", page, directory + "/blocks"]
        )
        assert code == 0, out + err
        for name in os.listdir(directory + "/blocks"):
            path = os.path.join(directory, "blocks", name)
            if not os.path.exists(path + "/meta.json"):
                continue
            with open(path + "/meta.json", encoding="utf-8") as f:
                meta = json.load(f)
            # Make it a block as a server writes it: in order and aligned.
            del meta["compaction"]["hints"]
            meta["minTime"] -= meta["minTime"] % (2 * HOUR * 1000)
            meta["maxTime"] = meta["minTime"] + 2 * HOUR * 1000
            meta["thanos"] = {
                "labels": {"server": server},
                "downsample": {"resolution": 0},
                "source": "sidecar",
            }
            with open(path + "/meta.json", "w", encoding="utf-8") as f:
                json.dump(meta, f)
            shutil.move(path, os.path.join(bucket, name))
    return bucket


def command(bucket, *more, port=None):
    config = json.dumps({"type": "FILESYSTEM", "config": {"directory": bucket}})
    return [
        TOCSIN,
        "compact",
        f"--http-address=127.0.0.1:{port or free_port()}",
        f"--data-dir={scratch()}",
        f"--objstore.config={config}",
        "--consistency-delay=0s",
        *more,
    ]


def metas(bucket):
    """Yields (meta, whether it is marked for deletion) for each complete block."""
    for name in sorted(os.listdir(bucket)):
        path = os.path.join(bucket, name)
        if os.path.exists(path + "/meta.json"):
            with open(path + "/meta.json", encoding="utf-8") as f:
                yield json.load(f), os.path.exists(path + "/deletion-mark.json")


def samples_of(directory):
    code, out, err = run([TOCSINCTL, "tsdb", "dump", directory])
    assert code == 0, err
    return sorted(out.splitlines())


def dump(bucket, all_blocks=False, server=None):
    """Returns the sorted samples of the raw blocks that are not marked for deletion, for one server
    or all. Duplicates are kept.
    """
    directory = scratch()
    os.makedirs(directory + "/wal")
    for meta, marked in metas(bucket):
        if (
            (all_blocks or not marked)
            and not meta["thanos"]["downsample"]["resolution"]
            and server in (None, *meta["thanos"]["labels"].values())
        ):
            os.symlink(os.path.join(bucket, meta["ulid"]), os.path.join(directory, meta["ulid"]))
    return samples_of(directory)


def flag(kind, **config):
    path = os.path.join(scratch(), "objstore.yml")
    with open(path, "w", encoding="utf-8") as f:
        json.dump({"type": kind, "config": config}, f)
    return "--objstore.config-file=" + path


def compact(bucket_flag, **env):
    code, out, err = run(
        [
            TOCSIN,
            "compact",
            "--http-address=127.0.0.1:0",
            f"--data-dir={scratch()}",
            bucket_flag,
            "--consistency-delay=0s",
            "--delete-delay=0s",
        ],
        timeout=120,
        env=env,
    )
    return code, out + err
