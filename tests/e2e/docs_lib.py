"""Reads the pages of the manual and their code blocks."""

import re

FENCE = re.compile(r"^```(\w*)\n(.*?)^```$", re.M | re.S)


def text_of(path):
    with open(path, encoding="utf-8") as f:
        return f.read()


def blocks(path, kind):
    return [body for what, body in FENCE.findall(text_of(path)) if what == kind]
