"""Reads examples from Markdown."""

import re
import textwrap


def code_blocks(text, language):
    """Return the contents of the code blocks in one language."""
    blocks = re.findall(rf"^ *```{language}\n(.*?)^ *```", text, re.M | re.S)
    return [textwrap.dedent(block) for block in blocks]
