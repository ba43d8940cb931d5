"""A page of docs/guides, which hands out its blocks and knows which ones nobody has followed."""

import re
from pathlib import Path

import markdown


def tokens_in(output):
    return re.findall(r"piko login \S+ --token (\S+)", output)


class Guide:
    def __init__(self, name):
        self.path = f"docs/guides/{name}.md"
        self.text = Path(self.path).read_text()
        # A reader does not see the hidden blocks, which are for script/test-docs.
        self.left = [block for block in markdown.read(self.path, self.text).blocks if "run" not in block.marks]

    def block(self, words):
        """The first block with these words that has not been taken yet."""
        for block in self.left:
            if words in block.text:
                self.left.remove(block)
                return block.text
        raise AssertionError(f"{self.path} has no further block with {words!r}")

    def prose(self, code):
        """Code that the page gives within a sentence."""
        assert f"`{code}`" in self.text, f"{self.path} no longer says `{code}`"
        return code

    def assert_followed(self):
        assert not self.left, f"{self.path}: no step follows the blocks at the lines {[block.line for block in self.left]}"
