"""Read the figures of a page in docs/, so that tests can compare them with the code's."""

import re
from xml.etree import ElementTree

from tests.support.paths import TREE


def read_section(page, heading):
    """Return the text from a heading to the next one, of any level."""
    text = (TREE / "docs" / page).read_text("utf-8")
    return text.split(f"# {heading}\n")[1].split("\n#")[0]


def table_rows(page, heading):
    """Return the cells of all tables under a heading, without their headers."""
    return [row.split(" | ") for row in re.findall(r"^\| (.+) \|$(?!\n\|-)", read_section(page, heading), re.MULTILINE)]


def drawing_labels(name):
    """Return the visible texts of a drawing in docs/pictures."""
    drawing = ElementTree.parse(TREE / "docs/pictures" / name)
    return ["".join(label.itertext()) for label in drawing.iterfind(".//{*}text")]
