"""Server-rendered HTML with Jinja2. Importing this module is slow, so keep it off the path of a reader's start-up."""

from functools import cache

from jinja2 import Environment, PackageLoader, StrictUndefined


def render_template(package: str, name: str, /, **context: object) -> str:
    """Render the file `name` in the `templates` directory of `package`.

    Every value is escaped, whatever the file's extension, and an undefined name raises `jinja2.UndefinedError`.
    """
    return _environment(package).get_template(name).render(context)


@cache
def _environment(package: str) -> Environment:
    return Environment(
        loader=PackageLoader(package),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
        auto_reload=False,
    )
