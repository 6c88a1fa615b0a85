"""Tests tools/lint on a small tree with planted faults. Like a source archive, the tree has no
repository unless a test creates one. The expected names of the checks come from each linter's manual.
"""

import json
import re
import shutil
from pathlib import Path

import pytest

from harness.base import ROOT, run, skip_missing

TOOLS = ["tools/lint", "tools/list-files", "tools/fetch_ui_packages.py", "ui/eslint.config.cjs"]
SETTINGS = [".clang-tidy", ".gitignore", "mypy.ini", "ruff.toml"]
SETTINGS += ["ui/package-lock.json", "ui/tsconfig.json"]

UNUSED_IN_C = "int main(void) { int unused; return 0; }\n"
UNUSED_IN_PYTHON = "def work() -> None:\n    unused = 1\n"
UNUSED_IN_SHELL = "#!/bin/sh\nunused=1\n"

# The text of each file, and the check that must report it.
FAULTS = {
    "tests/unit/a_test.c": (UNUSED_IN_C, "clang-diagnostic-unused-variable"),
    "src/a.c": ("int get(void) { int *p = 0; return *p; }\n", "core.NullDereference"),
    "src/a.h": ("static inline double half(int n) { return n / 2; }\n", "integer-division"),
    "tests/a_test.py": (UNUSED_IN_PYTHON, "F841"),
    "bench/wrong.py": ('count: int = "one"\n', "[assignment]"),
    "bench/untyped": ("#!/usr/bin/env python3\ndef work(a):\n    pass\n", "[no-untyped-def]"),
    "tools/script": (UNUSED_IN_SHELL, "SC2034"),
    "ui/src/a.ts": ("const unused = 1;\nexport {};\n", "@typescript-eslint/no-unused-vars"),
    "ui/src/stale.ts": (
        "declare const useMemo: (f: () => number, list: number[]) => number;\n"
        "export const useDouble = (n: number) => useMemo(() => 2 * n, []);\n",
        "react-hooks/exhaustive-deps",
    ),
}
EXEMPT = {
    "src/old.c": UNUSED_IN_C,
    "tools/old.py": UNUSED_IN_PYTHON + 'count: int = "one"\n',
    "tools/old.sh": UNUSED_IN_SHELL,
    "ui/src/old.ts": "export const value: any = 1;\n",
}
NOT_LINTED = " is not linted, because .lint-exempt lists it\n"


def write(tree, files):
    for name, text in files.items():
        (tree / name).parent.mkdir(parents=True, exist_ok=True)
        (tree / name).write_text(text)


def add_exemption(tree, name):
    with open(tree / ".lint-exempt", "a") as file:
        print(name, file=file)


@pytest.fixture
def tree(tmp_path):
    # The build disables the warnings of some targets.
    commands = [{"file": str(tmp_path / "src/old.c"), "command": "cc -std=c23 -w -c src/old.c"}]
    write(tmp_path, EXEMPT | {"build/quick/compile_commands.json": json.dumps(commands)})
    for name in TOOLS + SETTINGS:
        shutil.copy(Path(ROOT, name), tmp_path / name)
    for name in [*TOOLS, *EXEMPT]:
        add_exemption(tmp_path, name)
    for name in "build/linters", "build/ui":
        if not Path(ROOT, name).exists():
            skip_missing(f"the packages in {name}")
        (tmp_path / name).symlink_to(Path(ROOT, name))
    return tmp_path


def lint(tree, *files):
    code, out, err = run([tree / "tools/lint", *files], cwd=tree, timeout=300)
    if missing := re.search("optional program is missing: (.*)", out):
        skip_missing(missing[1])
    return code, out + err


def git(tree, *arguments):
    author = ["-c", "user.name=test", "-c", "user.email=test@example.com"]
    code, _, err = run(["git", *author, *arguments], cwd=tree)
    assert code == 0, err


def test_faults_fail_in_new_files_only(tree):
    write(tree, {name: text for name, (text, _) in FAULTS.items()})
    write(tree, {"tests/untyped_test.py": "def test_a(a):\n    assert a\n"})
    write(tree, {"tools/importer.py": "import old\n\nold.work()\n"})

    code, out = lint(tree)
    assert code == 1 and f"4 passed, {len(FAULTS)} failed" in out, out
    for name, (_, check) in FAULTS.items():
        assert re.search(rf"^{re.escape(name)}\b.*\n?.*{re.escape(check)}", out, re.M), out
    assert "old." not in out


def test_type_error_fails_in_an_exempt_file_of_the_web_ui(tree):
    write(tree, {"ui/src/old.ts": 'export const count: number = "one";\n'})
    code, out = lint(tree)
    assert code == 1 and re.search(r"^ui/src/old\.ts.*TS2322", out, re.M), out


def test_arguments_select_the_files(tree):
    write(tree, {"src/faulty.c": UNUSED_IN_C, "src/clean.c": "int main(void) { return 0; }\n"})
    assert lint(tree, "src/clean.c", "src/old.c") == (
        0,
        "src/old.c" + NOT_LINTED + "1 passed, 0 failed\n",
    )
    assert lint(tree, "src/faulty.c")[0] == 1


def test_exemption_of_a_missing_file_fails(tree):
    (tree / "tools/old.sh").unlink()
    code, out = lint(tree, "src/old.c")
    assert code == 1 and "tools/old.sh does not exist" in out, out


def test_exemption_follows_a_move_but_cannot_be_added(tree):
    git(tree, "init")
    git(tree, "add", ".")
    git(tree, "commit", "--message=first")
    exempt = tree / ".lint-exempt"
    for old, new in ("src/old.c", "src/moved.c"), ("src/moved.c", "src/moved_again.c"):
        git(tree, "mv", old, new)
        exempt.write_text(exempt.read_text().replace(old, new))
        assert lint(tree, new) == (0, new + NOT_LINTED + "0 passed, 0 failed\n")
        git(tree, "commit", "--all", "--message=move")

    git(tree, "clone", "--depth=1", tree.as_uri(), "build/shallow")
    assert lint(tree / "build/shallow", new) == (0, new + NOT_LINTED + "0 passed, 0 failed\n")

    write(tree, {"src/new.c": UNUSED_IN_C})
    add_exemption(tree, "src/new.c")
    code, out = lint(tree, "src/new.c")
    assert code == 1 and "src/new.c is new" in out, out


def test_changed_files_differ_from_the_release_and_are_not_exempt(tmp_path):
    def changed(tree):
        code, out, err = run([Path(ROOT, "tools/changed-files"), "src"], cwd=tree)
        assert code == 0, err
        return sorted(out.split()), "every file counts as changed" in err

    write(tmp_path, {f"src/{name}.c": name for name in ("same", "edited", "deleted", "old")})
    write(tmp_path, {".lint-exempt": "src/old.c\n", ".release-commit": "0" * 40})
    assert changed(tmp_path) == (["src/deleted.c", "src/edited.c", "src/same.c"], True)

    git(tmp_path, "init")
    git(tmp_path, "add", ".")
    git(tmp_path, "commit", "--message=release")
    write(tmp_path, {".release-commit": run(["git", "rev-parse", "HEAD"], cwd=tmp_path).stdout})
    assert changed(tmp_path) == ([], False)

    write(tmp_path, {"src/edited.c": "", "src/old.c": ""})
    (tmp_path / "src/deleted.c").unlink()
    git(tmp_path, "commit", "--all", "--message=change")
    write(tmp_path, {"src/untracked.c": ""})
    assert changed(tmp_path) == (["src/edited.c", "src/untracked.c"], False)

    git(tmp_path, "clone", "--depth=1", tmp_path.as_uri(), "shallow")
    assert changed(tmp_path / "shallow") == (["src/edited.c", "src/same.c"], True)
