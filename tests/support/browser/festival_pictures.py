"""The README's pictures, taken from the playable festival."""

import base64
import time
from contextlib import contextmanager
from io import BytesIO

from PIL import Image

from tests.support.browser.festival import Visitor
from tests.support.browser.office import CASE_LINK
from tests.support.demo import interrupted_demo
from tests.support.processes.programs import parse_event

BYTES_MAX = 200_000
ANIMATION_BYTES_MAX = 2_000_000
SCENE_S = 1.8
CROWD_MINUTES = 11
"""Enough columns to fill the office's chart."""


@contextmanager
def visit(browser):
    with interrupted_demo("-m", "mesh", "demo", "--play", "--json") as demo:
        visitor = Visitor(browser, parse_event(demo.stdout.readline())["address"])
        visitor.page.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": "dark"}])
        visitor.page.call("Emulation.setScrollbarsHidden", hidden=True)
        yield visitor
        visitor.page.navigate("about:blank")


def open_for_picture(page, address):
    page.run("window.isLeft = true")
    page.navigate(address)
    page.until("!window.isLeft && document.readyState === 'complete' && !document.querySelector('#working')")
    remove_sample_notices(page)


def remove_sample_notices(page):
    """A real event's office has no such notices."""
    page.run("document.querySelectorAll('#sample, #claims p.note:has(> b)').forEach((notice) => notice.remove())")


def picture_guide(browser, output):
    """Film the guide from the clone to its decline."""
    frames = []

    def film(scene):
        is_caught = scene == "before walk Main Bar"
        end = time.monotonic() + SCENE_S * (2 if is_caught or scene.startswith("red") else 1)
        while (now := time.monotonic()) < end:
            image = Image.open(BytesIO(base64.b64decode(visitor.page.screenshot()))).convert("RGB")
            frames.append((image, round(1000 * (time.monotonic() - now))))
        if is_caught:
            visitor.page.picture(output / "festival.png")

    with visit(browser) as visitor:
        steps = visitor.play_guide()
        assert "Outage" in steps
        visitor.screen("Main Bar").reads("Ready")
        visitor.look = film
        assert "Decline" in steps
    save_animation(frames, output / "festival.gif")


def save_animation(frames, path):
    """All frames share one palette, so that the file stores only what changes."""
    images, durations_ms = zip(*frames, strict=True)
    samples, (width, height) = images[:: len(images) // 12], images[0].size
    strip = Image.new("RGB", (width, height * len(samples)))
    for index, image in enumerate(samples):
        strip.paste(image, (0, height * index))
    palette = strip.quantize(255, Image.Quantize.MAXCOVERAGE, kmeans=1000)
    first, *rest = (image.quantize(palette=palette, dither=Image.Dither.NONE) for image in images)
    first.save(path, save_all=True, append_images=rest, duration=durations_ms, loop=0)
    assert path.stat().st_size < ANIMATION_BYTES_MAX, f"{path.name} is too large for a README"


def picture_crowd(browser, output):
    """Take the office once the crowd has filled its chart."""
    with visit(browser) as visitor:
        page, office = visitor.page, visitor.links()[0]
        assert "Courier" in visitor.play_guide()
        visitor.sees("[aria-label='Courier, done']")
        visitor.switch("network south", True)
        visitor.switch("crowd", True)
        page.navigate(office)
        visitor.sees(CASE_LINK)
        time.sleep(60 * CROWD_MINUTES)
        open_for_picture(page, office.partition("#")[0] + "overview")
        visitor.sees(".chart")
        page.picture(output / "office.png")
    assert (output / "office.png").stat().st_size <= BYTES_MAX, "office.png is too large for a README"
