"""Converts the recorded cases and the example files into inputs for the fuzz targets.

A fuzzer rarely finds a valid configuration or a message with a correct checksum by itself. SEEDS
has, for each target, the functions that yield such inputs as bytes. Each target's source file
describes the bytes that select its options.
"""

import base64
import json
import re
import struct
import tarfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
CASES = "tests/conformance/data/"
SEED_BYTES_MAX = 16384  # Several targets ignore longer inputs.

REMOTE_WRITE_NOW_MS = 1700006400000  # The clock of remote_write_fuzz.c.
RELABEL_ACTIONS = (
    "replace keep drop keepequal dropequal hashmod labelmap labeldrop labelkeep lowercase uppercase"
).split()


def paths(pattern):
    found = sorted(ROOT.glob(pattern))
    assert found, f"no file matches {pattern}"
    return found


def cases(name):
    return map(json.loads, (ROOT / CASES / name).read_bytes().splitlines())


def as_bytes(value):
    """Encodes text as UTF-8, and any other value as JSON, which is also valid YAML."""
    text = value if isinstance(value, str) else json.dumps(value)
    return text.encode("utf-8", "surrogatepass")


# ---- Functions that return a source ----


def files(*patterns):
    return lambda: (path.read_bytes() for pattern in patterns for path in paths(pattern))


def field(name, key):
    return lambda: (as_bytes(case[key]) for case in cases(name) if key in case)


def hex_field(name, key):
    return lambda: (bytes.fromhex(case[key]) for case in cases(name))


def prefixed(first_bytes, source):
    """Yields each input of the source once for each of the bytes that select an option."""
    return lambda: (bytes([first]) + seed for seed in source() for first in first_bytes)


def manual_blocks(language):
    def source():
        for page in paths("docs/**/*.md"):
            yield from re.findall(b"```%s\n(.*?)```" % language.encode(), page.read_bytes(), re.S)

    return source


def block_files(name):
    """Yields the files of this name from the recorded TSDB directories."""

    def source():
        for path in paths(CASES + "tsdb/*/data*.tar.gz"):
            with tarfile.open(path) as archive:
                for member in archive:
                    if member.name.endswith("/" + name):
                        yield archive.extractfile(member).read()

    return source


# ---- Sources ----


def scrape_bodies():
    """Yields each recorded scrape after a byte for its syntax: text, OpenMetrics or protobuf."""
    for case in cases("prometheus/exposition.jsonl"):
        body = as_bytes(case["body"]) if "body" in case else base64.b64decode(case["body_b64"])
        kind = case["content_type"]
        syntax = 2 if "protobuf" in kind else 1 if "openmetrics" in kind else 0
        # The byte selects the syntax modulo 3. Bit 0x20 converts histograms; 0x40 reads native ones.
        for options in 0, 0x21, 0x42:
            yield bytes([options + syntax]) + body


def varint(number):
    rest = number >> 7
    return bytes([number & 0x7F | 0x80]) + varint(rest) if rest else bytes([number])


def delimited(number, content):
    """Encodes a protobuf field of the wire type LEN."""
    return varint(number << 3 | 2) + varint(len(content)) + content


def write_requests():
    """Yields the samples of each recorded scrape as requests of remote write 1.0 and 2.0."""
    for number, case in enumerate(cases("prometheus/exposition.jsonl")):
        series_v1, series_v2, symbols = b"", b"", {b"": 0}
        for series in case["expected"].get("samples", []):
            if "value" not in series:
                continue
            labels = [tuple(map(as_bytes, pair)) for pair in sorted(series["labels"].items())]
            value = struct.pack("<d", float(series["value"]))
            sample = delimited(2, b"\x09" + value + b"\x10" + varint(REMOTE_WRITE_NOW_MS + number))

            pairs = (delimited(1, delimited(1, name) + delimited(2, text)) for name, text in labels)
            series_v1 += delimited(1, b"".join(pairs) + sample)
            references = [symbols.setdefault(s, len(symbols)) for pair in labels for s in pair]
            series_v2 += delimited(5, delimited(1, b"".join(map(varint, references))) + sample)
        yield b"\x07" + series_v1
        yield b"\x0f" + b"".join(delimited(4, symbol) for symbol in symbols) + series_v2


def chunks():
    encodings = {"xor": b"\1", "histogram": b"\2", "floathistogram": b"\3"}
    for path in paths(CASES + "tsdb/xor-vectors/*.json"):
        for case in json.loads(path.read_bytes())["cases"].values():
            for chunk in case["chunks"]:
                yield encodings[chunk.get("encoding", "xor")] + bytes.fromhex(chunk["bytes"])


def posted_alerts():
    for path in paths(CASES + "alertmanager/notifications/*.json"):
        for phase in json.loads(path.read_bytes())["phases"]:
            yield as_bytes(phase.get("posted_alerts", []))


def query_scripts():
    """Yields each recorded query in a script, with series of the names that it selects."""
    for query in field("promql/differential/queries.jsonl", "query")():
        names = sorted(set(re.findall(rb"\b[a-z]\w*_\w+\b(?!\s*\()", query)))
        series = b"".join(
            b'  %s{job="a",instance="%d",le="%s"} 0+%dx20\n' % (name, n, bound, n)
            for name in names
            for n, bound in enumerate((b"1", b"+Inf"), 1)
        )
        yield b"load 1m\n" + series + b"\neval instant at 10m " + query + b"\n"


def relabelings():
    for case in cases("prometheus/relabel.jsonl"):
        lines = [f"{name}={value}" for name, value in case["input"].items()] + [""]
        for rule in case["rules"]:
            action = RELABEL_ACTIONS.index(rule.get("action", "replace").lower())
            # The offset keeps the byte printable and leaves its low four bits unchanged.
            lines.append(chr(0x20 + action) + "".join(rule.get("source_labels", [])[:1]))
            lines += [str(rule.get(key, "")) for key in ("regex", "target_label", "replacement")]
        yield as_bytes("\n".join(lines))


def regular_expressions():
    """Yields each pattern of the relabeling cases, anchored, with a label value as its subject."""
    for case in cases("prometheus/relabel.jsonl"):
        for pattern in (as_bytes(rule["regex"]) for rule in case["rules"] if "regex" in rule):
            for value in case["input"].values():
                yield bytes([1, len(pattern) % 256]) + pattern + as_bytes(value)


def interval_fields():
    for case in cases("alertmanager/time_intervals.jsonl"):
        for key in "weekdays", "days_of_month", "months", "years":
            yield from map(as_bytes, case["interval"].get(key, []))


def api_responses():
    yield from field("prometheus/live.jsonl", "json")()
    for case in cases("promql/differential/queries.jsonl"):
        if "result" in case["expect"]:
            yield as_bytes(dict(status="success", data=case["expect"]))


EXAMPLES = files("config/**/*.yml", "deploy/mixin/*.yml")
YAML_BLOCKS = manual_blocks("yaml")
CONFIGS = files(CASES + "alertmanager/configs/**/*.yml", CASES + "prometheus/config/*.yml")
RULE_FILES = files(CASES + "prometheus/rules/*.yml")
PACKETS = files(CASES + "gossip/packets/*.bin")
TEMPLATES = [
    field("alertmanager/templates/render.jsonl", "template"),
    field("prometheus/templates.jsonl", "template"),
]

SEEDS = {
    "api_decode": [prefixed([1, 3], posted_alerts)],
    "check_documents": [EXAMPLES, YAML_BLOCKS, RULE_FILES, files("deploy/kubernetes/**/*.yaml")],
    "config_load": [EXAMPLES, YAML_BLOCKS, CONFIGS],
    "duration": [field("prometheus/durations.jsonl", "input")],
    "expfmt_parse": [scrape_bodies],
    "gossip_packet": [PACKETS, hex_field("gossip/three-node/udp.jsonl", "hex")],
    "gossip_stream": [
        prefixed([0xFF], files(CASES + "gossip/streams/*.request.bin")),
        prefixed([0xFE], files(CASES + "gossip/streams/*.response.bin")),
        prefixed([0xFF], hex_field("gossip/three-node/tcp.jsonl", "request_hex")),
    ],
    "gossip_tls_frame": [hex_field("gossip/tls_frames.jsonl", "hex")],
    "json": [files(CASES + "alertmanager/templates/data/*.json"), posted_alerts],
    "lzw": [hex_field("gossip/lzw.jsonl", "lzw_hex")],
    "matcher": [prefixed(range(3), field("alertmanager/matchers.jsonl", "input"))],
    "msgpack": [PACKETS],
    "nflog_record": [files(CASES + "alertmanager/snapshots/nflog.bin")],
    "pb": [files(CASES + "alertmanager/snapshots/*.bin")],
    "promql_parse": [field("promql/differential/queries.jsonl", "query")],
    "promql_script": [query_scripts],
    "promtool_exposition": [field("prometheus/exposition.jsonl", "body")],
    "query_response": [api_responses, RULE_FILES],
    "regex": [regular_expressions],
    "relabel": [relabelings],
    "remote_write": [write_requests],
    "routing_checks": [YAML_BLOCKS],
    "rule_file": [EXAMPLES, RULE_FILES, field("prometheus/rule_scenarios.jsonl", "rules")],
    "silence_file": [YAML_BLOCKS],
    "silence_record": [files(CASES + "alertmanager/snapshots/silences.bin")],
    "storeapi": [field("prometheus/live.jsonl", "json")],
    "template_exec": TEMPLATES,
    "template_parse": TEMPLATES,
    "thanos_meta": [block_files("meta.json")],
    "timeinterval": [interval_fields],
    "tsdb_chunk": [chunks],
    "tsdb_meta": [block_files("meta.json")],
    "web_config": [prefixed(b"\n", YAML_BLOCKS)],
    "yaml_doc": [EXAMPLES, YAML_BLOCKS, CONFIGS],
}


def seeds_of(target):
    """Returns the sorted, distinct inputs for a program such as json_fuzz. Some targets have none."""
    sources = SEEDS.get(target.removesuffix("_fuzz"), [])
    return sorted({seed for source in sources for seed in source() if len(seed) <= SEED_BYTES_MAX})
