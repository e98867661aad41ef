"""The courier page loads whole or not at all, reopens without a network, and follows upgrades."""

import json
from contextlib import AsyncExitStack
from copy import replace
from types import SimpleNamespace

import pytest
import trio

from mesh.courier.page import PageServer, load_page
from mesh.node import APPLICATION_KINDS, Authority, couriers, open_node
from tests.support.couriers.browser import open_phone
from tests.support.library import HOST

PAGE = load_page("mesh.node")
UPGRADED_PAGE = replace(PAGE, template=PAGE.template.replace("tapmesh courier", "upgraded"))
BUILDS = {"old": ("0.9", PAGE), "new": ("0.10", UPGRADED_PAGE), "rebuilt": ("0.10", PAGE)}
IS_UPGRADED = "document.title === 'upgraded'"
IN_SCRIPT = b"function "
CARRIED = "[...carried.keys()].sort()"


@pytest.fixture
async def nodes(tmp_path, monkeypatch):
    """The addresses of members with an old release, a new one, and another build of the new one."""
    authority = Authority.create(tmp_path / "authority", "survey")
    urls = {}
    async with AsyncExitStack() as stack:
        for name, (release, page) in BUILDS.items():
            authority.enrol(tmp_path / name, name)
            node = await stack.enter_async_context(open_node(tmp_path / name, host=HOST))
            await node.append(APPLICATION_KINDS[0], b"reading")
            monkeypatch.setattr(couriers, "load_page", lambda _, page=page: page)
            monkeypatch.setattr("mesh.courier.page.VERSION", release)
            urls[name] = await node.serve_couriers(host=HOST, port=0)
        yield SimpleNamespace(**urls)


@pytest.fixture
def phone(require_program, tmp_path):
    with open_phone(require_program("chromium"), tmp_path / "profile", "de") as phone:
        yield phone


def reopen_without_network(phone, path="/"):
    phone.open(path)
    phone.page.until("misses > 0 && element('main').offsetHeight > 0")
    return phone.page.run(CARRIED)


async def test_policy_allows_only_the_pages_own_code():
    response = await PageServer(PAGE, {}).respond("/", "en")
    policy = dict(rule.split(" ", 1) for rule in response.headers["content-security-policy"].split("; "))
    assert all(source.startswith("'sha256-") for source in f"{policy['script-src']} {policy['style-src']}".split())
    assert policy["connect-src"] == "'self'"


async def test_venues_translations_stay_text_and_do_not_change_the_version():
    markup = "</script><!--<b>$script"
    loading = "Loading. If nothing appears, join the Wi-Fi and reload this page."
    server = PageServer(PAGE, {"Connecting": markup, loading: markup})
    body = (await server.respond("/", "nl")).body.decode()
    translations, _ = json.JSONDecoder().raw_decode(body.partition("TRANSLATIONS = new Map(")[2])
    assert dict(translations)["Connecting"] == markup
    assert markup not in body
    assert server.version == PageServer(PAGE, {}).version


@pytest.mark.full
async def test_truncated_page_says_what_to_do_and_only_a_whole_one_is_cached(nodes, phone):
    def walk():
        for cut_at in (b"--ground", IN_SCRIPT, b"renderLabels();"):
            phone.join(nodes.old, cut_at=cut_at)
            phone.scan()
            phone.page.until("document.body.innerText.endsWith('die Seite neu laden.')")
            phone.disconnect()
            assert phone.page.run("typeof LANGUAGE") == "undefined"
        phone.visit(nodes.old)
        carried = phone.page.run(CARRIED)
        assert carried and reopen_without_network(phone) == carried

    await trio.to_thread.run_sync(walk)


@pytest.mark.full
async def test_update_waits_for_parcels_in_memory_and_does_not_loop(nodes, phone):
    def walk():
        phone.visit(nodes.old)
        phone.page.run("window.put = IDBObjectStore.prototype.put; IDBObjectStore.prototype.put = null")
        phone.page.run("deleteChunks([...carried.keys()])")
        phone.visit(nodes.old)
        phone.visit(nodes.new)
        assert phone.page.run(f"inMemory.size > 0 && !({IS_UPGRADED})")
        carried = phone.page.run(CARRIED)

        phone.page.run("IDBObjectStore.prototype.put = put")
        phone.join(nodes.new)
        phone.page.until(IS_UPGRADED)
        phone.page.watch_errors()  # Another page load would make `visit` fail.
        phone.leave()
        phone.page.until("(wake(), misses > 0)")  # The new page has its title before it has read its storage.
        assert phone.page.run(CARRIED) == carried
        for url in (nodes.rebuilt, nodes.new):
            phone.visit(url)
        for path in (phone.page.run("'/' + location.search"), "/"):
            assert reopen_without_network(phone, path)
            assert phone.page.run(IS_UPGRADED)
        phone.visit(nodes.old)
        assert phone.page.run("updateRetryAt") == 0, "an older release does not replace the page"

    await trio.to_thread.run_sync(walk)


@pytest.mark.full
async def test_losing_the_network_during_an_update_leaves_a_working_page(nodes, phone):
    def walk():
        phone.visit(nodes.old)
        phone.join(nodes.new, cut_at=IN_SCRIPT)
        phone.page.until("(wake(), here?.place === 'new' && visit.isSynced)")
        phone.leave()
        carried = reopen_without_network(phone)
        assert not phone.page.run(IS_UPGRADED)

        # Hold the update after its download, until the network has gone.
        phone.page.run("""{
          const original = fetch, held = new Promise((resolve) => { window.release = resolve });
          fetch = async (...request) => { window.isHeld = true; await held; return original(...request) };
        }""")
        phone.join(nodes.new)
        phone.page.until("window.isHeld")
        phone.disconnect()
        phone.page.run("release()")
        phone.page.until(f"{IS_UPGRADED} && misses > 0")
        assert phone.page.run(CARRIED) == carried
        assert reopen_without_network(phone) == carried

    await trio.to_thread.run_sync(walk)
