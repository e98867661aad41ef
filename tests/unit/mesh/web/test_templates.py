import pytest
from jinja2 import UndefinedError

from mesh.web.templates import render_template


@pytest.fixture
def package(tmp_path, monkeypatch, request):
    name = request.node.name
    (tmp_path / name / "templates").mkdir(parents=True)
    (tmp_path / name / "__init__.py").touch()
    (tmp_path / name / "templates" / "page.txt").write_text('<p title="{{ name }}">{{ name }}</p>\n')
    monkeypatch.syspath_prepend(tmp_path)
    return name


def test_values_are_escaped_whatever_the_extension(package):
    escaped = "&#34;&gt;&lt;b&gt;{{ 1 }}"
    assert render_template(package, "page.txt", name='"><b>{{ 1 }}') == f'<p title="{escaped}">{escaped}</p>\n'


def test_undefined_name_is_an_error(package):
    with pytest.raises(UndefinedError):
        render_template(package, "page.txt")
