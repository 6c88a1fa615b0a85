"""Checks that a stored sample is found, whatever the compactor has done with its block.

Two replicas receive 76 days of a float counter, a native histogram and a gauge, and upload them.
The compactor deduplicates, downsamples and expires the blocks with the retention of the guide, so
that the first 14 days have only hourly points, and the next 28 days have no raw samples. The
counters restart at random times, some of them in quick succession.

The expected values are calculated from the functions that generate the samples. increase() may be
off by TOLERANCE, plus the increase of one scrape interval, by which a point lags behind the end of
its window. Each restart within an hour of the range may cost two more intervals.
"""

import bisect
import glob
import itertools
import json
import math
import os
import random
import shutil
import time
import urllib.parse

import pytest

from harness.base import LONG_RUN, TOCSINCTL, free_port, get_json, run, samples, scratch, wait_for
from harness.bucket_lib import HOUR, command, make_bucket, metas
from harness.thanos_lib import querier_of, ready, role, server, value_at
from harness.tsdb_lib import write

pytestmark = pytest.mark.busy

DAY = 24 * HOUR
START = 1440 * 14 * DAY  # The compactor's largest blocks start at multiples of 14 days.
END = START + 76 * DAY
LAST_UPLOADED = END - 2 * DAY
INTERVAL, TOLERANCE = 240, 0.25
LOAD_CHANGE = 2 * HOUR / 40000  # The most that the gauge changes in two hourly windows.
STEPS = (60, 600, 1500, HOUR, 5 * HOUR, DAY)

# The external labels and the compactor's flags. `tocsinctl init` writes only a replica label. The
# guide's compactor leaves deduplication to the querier.
SETUPS = {
    "init": ("{replica: %s}", ["--deduplication.replica-label=replica"]),
    "guide": ("{cluster: c, replica: %s}", []),
}


def requests_until(t):
    """The rate varies between 0.7 and 1.3 a second, with a period of about three days."""
    return t + 12000 * math.sin(t / 40000)


def load_at(t):
    return 10 + math.sin(t / 40000)


def wait_for_blocks(directory, count):
    pattern = os.path.join(directory, "?" * 26, "meta.json")
    wait_for("the blocks", lambda: len(glob.glob(pattern)) >= count, deadline=120)


class History:
    def __init__(self, setup, seed):
        self.random = random.Random(f"{setup} {seed}")
        self.restarts = [START - 5 * DAY]
        while self.restarts[-1] < END:
            longest = self.random.choice((HOUR, 6 * HOUR, 8 * DAY))
            self.restarts.append(self.restarts[-1] + self.random.randint(3 * INTERVAL, longest))

        labels, deduplication = SETUPS[setup]
        self.bucket = scratch()
        self.flag = command(self.bucket)[4]
        data = {"a": scratch(), "b": scratch()}
        self.upload(data, labels)
        self.compact(deduplication)

        self.port = free_port()
        reader = server(data["a"], self.port, self.flag, labels=labels % "a")
        store = role("store", self.flag, f"--data-dir={scratch()}")
        querier = querier_of(store, "--query.replica-label=replica")
        reader.shared = store.shared = querier.shared = True
        self.querier = querier.port
        wait_for("the bucket", lambda: samples(self.port)["thanos_bucket_store_blocks_loaded"])
        wait_for("the store", lambda: value_at(self.querier, END - 20 * DAY, "load"))

    def counter_at(self, t):
        restart = self.restarts[bisect.bisect(self.restarts, t) - 1]
        return int(requests_until(t) - requests_until(restart))

    def series(self, offset):
        """Yields the series in pieces, which are quicker to encode."""
        for times in itertools.batched(
            range(START + offset, END + DAY, INTERVAL), 200, strict=False
        ):
            counts = {t * 1000: self.counter_at(t) for t in times}
            yield {"__name__": "requests"}, [(t, n / 10) for t, n in counts.items()]
            yield {"__name__": "load"}, [(t * 1000, load_at(t)) for t in times]
            yield (
                {"__name__": "latency"},
                [(t, (n, n / 3, [n // 4, n - n // 4])) for t, n in counts.items()],
            )

    def upload(self, data, labels):
        flags = [f"--storage.tsdb.{limit}-block-duration=2d" for limit in ("min", "max")]
        flags += ["--web.enable-remote-write-receiver", "--storage.tsdb.block-reload-interval=1s"]
        blocks = (LAST_UPLOADED - START) // (2 * DAY)

        # A server looks for blocks to upload twice a minute, and at once when it starts.
        writers = []
        for replica, directory in data.items():
            port = free_port()
            retention = "--storage.tsdb.retention.time=1y"
            writers.append(server(directory, port, *flags, retention, labels=labels % replica))
            wait_for("the server", ready(port))
            assert write(port, self.series(self.random.randrange(1, INTERVAL))) == 204
        for writer, directory in zip(writers, data.values(), strict=True):
            wait_for_blocks(directory, blocks)
            writer.stop()

        uploaders = [
            server(directory, free_port(), *flags, self.flag, labels=labels % replica)
            for replica, directory in data.items()
        ]
        wait_for_blocks(self.bucket, 2 * blocks)
        for uploader in uploaders:
            uploader.stop()

    def compact(self, flags):
        age = int(time.time()) - END
        for resolution, days in ("raw", 30), ("5m", 60), ("1h", 365):
            flags = [*flags, f"--retention.resolution-{resolution}={age + days * DAY}s"]
        flags += ["--delete-delay=0s"]
        for _ in range(2):  # The second run merges the downsampled blocks of the first.
            code, out, err = run(command(self.bucket, *flags), timeout=120)
            assert code == 0, out + err

        for day, expected in (7, {3600000}), (30, {300000, 3600000}), (50, {0, 300000, 3600000}):
            assert expected == {
                meta["thanos"]["downsample"]["resolution"]
                for meta, _ in metas(self.bucket)
                if meta["minTime"] <= (START + day * DAY) * 1000 < meta["maxTime"]
            }

    def readers(self):
        yield "server", self.port, {}
        yield "querier", self.querier, {}
        yield "downsampling querier", self.querier, {"max_source_resolution": "auto"}

    def periods(self, step):
        """Yields the times of queries around each change of resolution, and some restarts."""
        borders = [START + day * DAY for day in (14, 28, 42, 60)]
        earliest, latest = START + step + 2 * HOUR, LAST_UPLOADED - DAY
        restarts = [t for t in self.restarts if earliest < t < latest]
        if step >= 5 * HOUR:
            yield range(earliest + self.random.randrange(step), latest, step)
            return
        for middle in borders + self.random.sample(restarts, 4):
            first = max(middle - 150 * step, earliest) + self.random.randrange(step)
            yield range(first, min(first + 300 * step, latest), step)

    def increase_limits(self, t, window):
        exact = requests_until(t) - requests_until(t - window)
        restarts = sum(t - window - HOUR <= restart <= t + HOUR for restart in self.restarts)
        margin = TOLERANCE * exact + (2 * restarts + 1) * INTERVAL * 1.3
        return exact - margin, exact + margin


@pytest.fixture(
    scope="module",
    params=[(setup, seed) for setup in SETUPS for seed in range(4 if LONG_RUN else 1)],
    ids=str,
)
def history(request):
    return History(*request.param)


def query(port, expression, times, **more):
    """Returns {time: value} of the only series, and the warnings of the storage."""
    params = {"query": expression, "start": times[0], "end": times[-1], "step": times.step, **more}
    response = get_json(port, "/api/v1/query_range?" + urllib.parse.urlencode(params))
    result = response["data"]["result"]
    assert len(result) <= 1
    warnings = [text for text in response.get("warnings", []) if not text.startswith("PromQL")]
    return {t: float(v) for series in result for t, v in series["values"]}, warnings


def test_history_at_every_step_matches_the_raw_samples(history):
    for step in STEPS:
        window = max(step, 5 * INTERVAL)
        for times in history.periods(step):
            limits = [history.increase_limits(t, window) for t in times]
            gauge = [(load_at(t) - LOAD_CHANGE, load_at(t) + LOAD_CHANGE) for t in times]
            expected = {
                f"increase(requests[{window}s]) * 10": limits,
                f"histogram_count(increase(latency[{window}s]))": limits,
                "load": gauge,
                "max_over_time(load[10m])": gauge,
            }
            for name, port, more in history.readers():
                for expression, bounds in expected.items():
                    found, _ = query(port, expression, times, **more)
                    for t, (low, high) in zip(times, bounds, strict=True):
                        where = f"{name}: {expression} at day {(t - START) / DAY}, step {step}"
                        assert t in found, where
                        assert low <= found[t] <= high, where


def test_only_a_result_that_needs_finer_data_has_a_warning(history):
    for day, resolution in (7, "1h"), (30, "5m"), (50, None):
        times = range(START + day * DAY, START + day * DAY + 3 * HOUR, 120)
        for name, port, more in history.readers():
            for expression in "load", "rate(requests[2h])", "avg_over_time(load[2h])":
                found, warnings = query(port, expression, times, **more)
                assert (len(found), warnings) == (len(times), []), (name, expression)

            for expression in "rate(requests[9m])", "count_over_time(load[2h])":
                found, warnings = query(port, expression, times, **more)
                assert len(found) == len(times), (name, expression)
                assert [f"resolution of {resolution}," in text for text in warnings] == (
                    [True] if resolution else []
                ), (name, expression)


def import_samples(directory, lines):
    page = os.path.join(scratch(), "page")
    with open(page, "w", encoding="utf-8") as f:
        f.write("".join(lines) + "# EOF\n")
    code, out, err = run([TOCSINCTL, "tsdb", "create-blocks-from", "openmetrics", page, directory])
    assert code == 0, out + err


def test_import_hides_no_history_in_the_bucket():
    """The bucket has only the five-minute copy of 12 samples an hour. A block with another series
    is imported into the server and another into the bucket. The first also repeats one series."""
    bucket, data, imported = make_bucket(2, start=START), scratch(), scratch()
    ((raw, _),) = metas(bucket)
    with open(f"{bucket}/{raw['ulid']}/meta.json", "w", encoding="utf-8") as f:
        json.dump({**raw, "maxTime": (START + 2 * DAY) * 1000}, f)
    assert run(command(bucket)).returncode == 0
    shutil.rmtree(f"{bucket}/{raw['ulid']}")

    times = range(START, START + 2 * HOUR, 300)
    repeated = [f'm{{n="0"}} {t % 9973} {t}\n' for t in times]
    import_samples(data, [f"local 1 {t}\n" for t in times] + repeated)
    import_samples(imported, [f"uploaded 1 {t}\n" for t in times])
    ((meta, _),) = metas(imported)
    with open(f"{imported}/{meta['ulid']}/meta.json", "w", encoding="utf-8") as f:
        json.dump({**meta, "thanos": raw["thanos"]}, f)
    shutil.move(f"{imported}/{meta['ulid']}", bucket)

    # A block of this level is not uploaded.
    ((meta, _),) = metas(data)
    meta["compaction"]["level"] = 2
    with open(f"{data}/{meta['ulid']}/meta.json", "w", encoding="utf-8") as f:
        json.dump(meta, f)

    port = free_port()
    server(data, port, command(bucket)[4], labels="{server: a}")
    wait_for("the bucket", lambda: samples(port)["thanos_bucket_store_blocks_loaded"])
    for step in 60, HOUR:
        end = START + 2 * HOUR
        for selector, total in (
            ("local", len(times)),
            ("uploaded", len(times)),
            ('m{n="0"}', sum(t % 9973 for t in times)),
            ('m{n="1"}', sum(t % 9973 + 1 for t in times)),
        ):
            found, _ = query(
                port, f"sum_over_time({selector}[3h])", range(end, end + step + 1, step)
            )
            assert found.get(end) == total, (selector, step)
