"""Someone who fills in the forms of a server-rendered page in a real browser."""

from pathlib import Path


def _is_visible(selector):
    return f"[...document.querySelectorAll({selector!r})].some((element) => element.checkVisibility())"


class Visitor:
    def __init__(self, page):
        self.page = page

    def sees(self, text):
        self._wait_until(f"document.body.innerText.includes({text!r})")

    def sees_element(self, selector):
        self._wait_until(_is_visible(selector))

    def can_see(self, selector):
        return self.page.run(_is_visible(selector))

    def _wait_until(self, condition):
        self.page.until(f"!window.isLeaving && document.readyState === 'complete' && {condition}")
        assert self.page.run("document.documentElement.scrollWidth <= innerWidth")

    def do(self, script):
        """Run a script that leaves the page. The delay lets the driver respond first."""
        self.page.run(f"window.isLeaving = true; void setTimeout(() => {{ {script} }})")

    def click(self, selector, **fields):
        for name, value in fields.items():
            self.page.run(f"document.getElementById({name!r}).value = {value!r}")
        self.do(f"document.querySelector({selector!r}).click()")

    def submit(self, action, **fields):
        """Fill in and send the last form with this action that has these fields. A `Path` is uploaded."""
        has_fields = "".join(f":has([name={name}])" for name in fields)
        form = f"[...document.querySelectorAll('form[action=\"{action}\"]{has_fields}')].at(-1)"
        self.page.run(f"void Object.assign({form}.closest('details') ?? {{}}, {{open: true}})")
        for name, value in fields.items():
            control = f"{form}.elements[{name!r}]"
            if isinstance(value, Path):
                found = self.page.call("Runtime.evaluate", expression=control)["result"]["objectId"]
                self.page.call("DOM.setFileInputFiles", files=[str(value)], objectId=found)
            else:
                self.page.run(f"{control}.checked = true" if value is True else f"{control}.value = {value!r}")
        self.do(f"{form}.querySelector('button').click()")
