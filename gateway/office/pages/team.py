"""Pairing and removing the team's browsers, and the list of changes."""

import socket
from contextlib import suppress
from urllib.parse import urlsplit

import trio

from gateway.office.change_log import read_changes
from gateway.office.handlers import Done, Page, Routes, Submission, Visit
from mesh.core.device_name import matches_search
from mesh.errors import LocalError
from mesh.shell.net.interfaces import offered_addresses
from mesh.web.qr import qr_svg

routes = Routes()


@routes.page("/team")
def team_page(visit: Visit) -> Page:
    office = visit.office
    return Page(
        "team.html",
        team=office.team,
        sharing=office.sharing,
        addresses=offered_addresses(office.network.interfaces),
        qr_svg=qr_svg,
        is_own_address=_is_own_address,
    )


def _is_own_address(url: str) -> bool:
    with suppress(OSError):
        for family, kind, _, _, address in socket.getaddrinfo(urlsplit(url).hostname, 0, type=socket.SOCK_STREAM):
            with suppress(OSError), socket.socket(family, kind) as probe:
                probe.bind(address)
                return True
    return False


@routes.action("/team/share", "Sharing the office")
def start_sharing(form: Submission) -> Done:
    if form.text("address") not in offered_addresses(form.office.network.interfaces):
        raise LocalError("this computer does not have that address now. Check its network, and try again")
    trio.from_thread.run(form.office.sharing.switch_on, form.text("address"))
    return Done(f"Paired browsers can now open the office at {form.office.sharing.url}, also after a restart.")


@routes.action("/team/unshare", "Switching off sharing")
def stop_sharing(form: Submission) -> Done:
    trio.from_thread.run(form.office.sharing.switch_off)
    form.office.team.cancel()
    return Done("Only this computer can open the office now, and the team's pairings are kept.")


@routes.action("/team/invite", "Creating the QR code")
def invite(form: Submission) -> Done:
    form.office.team.invite(form.text("name"), form.text("role"))
    return Done()


@routes.action("/team/cancel", "Cancelling the pairing")
def cancel(form: Submission) -> Done:
    form.office.team.cancel()
    return Done("The pairing was cancelled.")


@routes.action("/team/confirm", "Pairing a browser")
def confirm(form: Submission) -> Done:
    user = form.office.team.confirm(form.text("code"))
    return Done(f"{user.name} is paired, with the role {user.role.label}.")


@routes.action("/team/remove", "Removing a pairing")
def remove(form: Submission) -> Done:
    return Done(f"{form.office.team.remove(form.text('id')).name} no longer has access.")


@routes.page("/changes")
def changes_page(visit: Visit) -> Page:
    search = visit.query.get("search", "").strip()
    visible = (one for one in read_changes(visit.venue) if visit.user.may("POST", one.route))
    found = [one for one in visible if matches_search(search, one.name, one.role, one.title, *one.details)]
    return Page("changes.html", changes=found, search=search)
