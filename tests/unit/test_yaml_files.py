"""The shipped YAML files have unique keys. Strict parsers require that, but PyYAML keeps the last value."""

import pytest
import yaml

from tests.support.paths import TREE

FILES = sorted(path for folder in ("deploy", "docs", "packaging") for path in (TREE / folder).rglob("*.y*ml"))


class StrictLoader(yaml.SafeLoader):
    def construct_mapping(self, node, deep=False):
        keys = [key.value for key, _ in node.value]
        assert len(set(keys)) == len(keys), f"duplicate key {node.start_mark}"
        return super().construct_mapping(node, deep)


@pytest.mark.parametrize("path", FILES, ids=lambda path: path.name)
def test_keys_are_unique(path):
    assert yaml.load(path.read_bytes(), StrictLoader)
