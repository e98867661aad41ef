"""Translatable messages: a gettext message id plus the values for its placeholders.

Code that builds a message knows nothing about languages. The page, receipt or report that displays it calls
:func:`render` with the venue's catalogue (docs/administration/language.md). A message is also a `str` with its
English text, so exceptions, logs and JSON output need no special handling.

>>> message = _("Serve {items}.").format(items="2 {IPA} 5%")
>>> message
'Serve 2 {IPA} 5%.'
>>> render(message, {"Serve {items}.": "{items} ausgeben."})
'2 {IPA} 5% ausgeben.'

f-strings, `+` and `str()` return plain strings, which are never translated. Combine messages with the functions here.
"""

from collections.abc import Callable, Iterable, Mapping


class Message(str):
    """English text that remembers its message id and values. Create one with :func:`_`."""

    __slots__ = ("id", "values", "variants")
    id: str
    values: Mapping[str, object]
    variants: Mapping[str, str]

    def vary(self, **variant: str) -> Message:
        """Add the message id for one situation, which :func:`adapt` selects. It may use the same placeholders."""
        message = _(self.id)
        message.variants = {**self.variants, **variant}
        return message

    def format(self, /, *args: object, **values: object) -> Message:
        """Fill in the named placeholders. A value may itself be a message."""
        message = Message(self.id.format_map(values))
        message.id, message.values, message.variants = self.id, values, self.variants
        return message


class Number(str):
    """An amount or rate, whose decimal point :func:`render` can replace."""

    __slots__ = ()


class _Composite(str):
    """Text that is assembled from `parts` after each of them has been translated."""

    __slots__ = ("assemble", "parts")
    assemble: Callable[..., str]
    parts: tuple[str, ...]


def _(message_id: str) -> Message:
    """Mark a string literal for translation. Placeholders are bare names: `{amount}`, without `!r` or a format spec."""
    message = Message(message_id)
    message.id, message.values, message.variants = message_id, {}, {}
    return message


def render(text: object, catalogue: Mapping[str, str], decimal_separator: str = ".") -> str:
    """Translate a message with `catalogue`, which maps ids to templates. Other text is returned unchanged."""
    if isinstance(text, Message):
        values = {name: render(value, catalogue, decimal_separator) for name, value in text.values.items()}
        return catalogue.get(text.id, text.id).format_map(values)
    if isinstance(text, _Composite):
        return text.assemble(*(render(part, catalogue, decimal_separator) for part in text.parts))
    if isinstance(text, Number):
        return text.replace(".", decimal_separator)
    return str(text)


def adapt(text: str, *situations: str) -> str:
    """Word each message within `text` for the first of the `situations` for which it has a variant."""
    if isinstance(text, Message):
        values = {name: adapt(one, *situations) if isinstance(one, str) else one for name, one in text.values.items()}
        variants = (_(text.variants[situation]) for situation in situations if situation in text.variants)
        return next(variants, text).format(**values)
    if isinstance(text, _Composite):
        parts = tuple(adapt(part, *situations) for part in text.parts)
        return text if parts == text.parts else _compose(text.assemble, *parts)
    return text


def parts_of(text: str) -> list[str]:
    """Return the pieces from which the functions here have combined `text`, in the wording for pages."""
    return [piece for part in text.parts for piece in parts_of(part)] if isinstance(text, _Composite) else [text]


def message_of(error: BaseException) -> str:
    """Return `str(error)`, still translatable if the error was raised with a message and nothing was redacted."""
    text = str(error)
    return next((argument for argument in error.args if isinstance(argument, str) and argument == text), text)


def join(separator: str, parts: Iterable[str]) -> str:
    """Join the non-empty parts, keeping them translatable."""
    return _compose(_join, separator, *filter(None, parts))


def sentences(*parts: str) -> str:
    """Join the non-empty parts with spaces."""
    return join(" ", parts)


def join_with_word(conjunction: str, parts: Iterable[str]) -> str:
    """Join the parts with a word such as `_("and")`."""
    return join(join(conjunction, (" ", " ")), parts)


def capitalise(text: str) -> str:
    return _compose(_capitalise, text)


def with_full_stop(text: str) -> str:
    return _compose(_with_full_stop, text)


def with_console_text(message: str, console_text: str) -> str:
    """Return text that renders as `message` on a page, but reads `console_text` as a plain string."""
    composite = _Composite(console_text)
    composite.assemble, composite.parts = str, (message,)
    return composite


def _compose(assemble: Callable[..., str], *parts: str) -> str:
    composite = _Composite(assemble(*parts))
    composite.assemble, composite.parts = assemble, parts
    return composite


def _join(separator: str, *parts: str) -> str:
    return separator.join(parts)


def _capitalise(text: str) -> str:
    return text[:1].upper() + text[1:]


def _with_full_stop(text: str) -> str:
    return text.rstrip(".") + "."
