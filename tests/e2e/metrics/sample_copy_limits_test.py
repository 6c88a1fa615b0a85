"""Tests that the copy of samples yields to the limits of disk and memory, and that a copy which cannot
continue does not stop a rollout for ever.
"""

from pathlib import Path

import pytest

from harness.net_lib import Tmpfs
from harness.sample_copy_lib import (
    DEADLINE_S,
    Replica,
    Shard,
    eventually,
    replica_with_history,
    rule_file,
)

pytestmark = [pytest.mark.extended, pytest.mark.slow]

STALL_S = 120


def test_copy_stops_while_disk_or_memory_is_short(tmp_path):
    shard = Shard(has_route=False)
    peer = replica_with_history(shard)
    with Tmpfs("64m") as disk:
        # The history would fit into the rest, which the server's own samples need.
        Path(disk.path, "ballast").write_bytes(bytes(59 << 20))
        no_disk = Replica(shard, 2, storage=disk.path, wait=False)

        # The server loads its rules whatever memory they take.
        shard.rules = tmp_path / "*.yml"
        for n in range(40):
            rule = {"alert": "Large", "expr": "none", "annotations": {"text": "x" * (1 << 20)}}
            (tmp_path / f"{n}.yml").write_text(rule_file([rule]))
        no_memory = Replica(shard, 3, flags=["--memory.limit=32MiB"], wait=False)

        eventually("the failure", no_disk.is_failing)
        for replica, reason in ((no_disk, "disk is nearly full"), (no_memory, "memory is short")):
            assert not replica.blocks()
            eventually(reason, lambda: reason in replica.output())
            assert not replica.is_ready()
        assert no_disk.result("orders")

        disk.empty()
        eventually("the copy to continue", lambda: no_disk.is_ready() and not no_disk.is_failing())
        assert no_disk.history() == peer.history() != []
        assert no_disk.stop() == 0

    eventually("readiness without progress", no_memory.is_ready, STALL_S + DEADLINE_S)
    assert peer.is_ready() and not no_memory.blocks()
