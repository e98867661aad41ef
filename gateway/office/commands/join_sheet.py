"""The printable page of join codes: a self-contained HTML file with one slip per device, as QR code and text.

Anybody with the page can use its unused codes, so callers must write it with mode 0600.
"""

from collections.abc import Sequence
from html import escape
from typing import Final

from mesh.core.join_code import JoinCode
from mesh.payments.formats.join import DeviceAssignment
from mesh.web.qr import qr_svg

_STYLE: Final = """
body { font: 11pt/1.35 system-ui, sans-serif; margin: 12mm; color: #000; background: #fff; }
h1 { font-size: 16pt; margin: 0 0 2mm; }
ol { list-style: none; margin: 6mm 0 0; padding: 0; display: flex; flex-wrap: wrap; gap: 4mm; }
li { width: 84mm; border: 0.3mm dashed #666; padding: 3mm; display: flex; gap: 3mm; break-inside: avoid; }
svg { width: 32mm; height: 32mm; flex: none; }
strong { display: block; font-size: 13pt; }
small { display: block; margin-top: 2mm; font: 8pt ui-monospace, monospace; }
code { display: block; font: 10.5pt/1.5 ui-monospace, monospace; }
"""


def render_code_sheet(venue: str, fingerprint: str, codes: Sequence[tuple[DeviceAssignment, JoinCode]]) -> str:
    slips = "\n".join(_render_slip(assignment, code) for assignment, code in codes)
    return (
        f'<!doctype html>\n<html lang="en">\n<head>\n<meta charset="utf-8">\n'
        f"<title>Join codes: {escape(venue)}</title>\n"
        f"<style>{_STYLE}</style>\n</head>\n<body>\n<h1>{escape(venue)}: join codes</h1>\n"
        f"<p>Venue fingerprint {escape(fingerprint)}. Each code works once, for one device. On the device, run "
        "<b>the command on its slip</b>. Keep this page secret, and destroy it once all devices have joined, "
        "except a laptop's slip.</p>\n"
        f"<ol>\n{slips}\n</ol>\n</body>\n</html>\n"
    )


def _render_slip(assignment: DeviceAssignment, code: JoinCode) -> str:
    # Alphanumeric mode: upper case, digits and dashes, so the code stays small and a hand scanner types it as it is.
    svg = qr_svg(str(code), error="q")
    roles = ", ".join(sorted(role.value for role in assignment.roles))
    zone = f" in {assignment.zone}" if assignment.zone else ""
    groups = str(code).split("-")  # Lines of three and two groups fit a slip.
    code_html = "-<br>".join(escape("-".join(line)) for line in (groups[:3], groups[3:]))
    commands = [("On a board", "sudo tapmesh board setup")]
    if assignment.is_register:
        commands.append(("On a laptop, every day", "tapmesh reader open"))
    steps = "".join(f"<small>{where}:<br>{command}</small><code>{code_html}</code>" for where, command in commands)
    return f"<li>{svg}<div><strong>{escape(assignment.name)}</strong>{escape(roles + zone)}{steps}</div></li>"
