"""`@frozen`: a frozen dataclass with slots, whose methods are generated when they are first used.

`dataclass` compiles six methods for each class, which takes most of a millisecond. A command such as `tapmesh report`
imports about 300 classes, instantiates a quarter of them, and compares a handful. This decorator therefore creates only
the class and its slots, with a placeholder for each generated attribute. The first instance compiles `__init__`. Any
other placeholder has `dataclass` generate everything, from a copy of the class body.
"""

from annotationlib import Format, get_annotations
from dataclasses import Field, FrozenInstanceError, dataclass, field
from types import FunctionType
from typing import Any, ClassVar, Final, Generic, NoReturn, dataclass_transform, get_origin

_GENERATED: Final = (
    *("__init__", "__repr__", "__eq__", "__hash__", "__replace__", "__getstate__", "__setstate__"),
    *("__match_args__", "__dataclass_fields__", "__dataclass_params__"),
)

_incomplete: Final[set[_FrozenClass]] = set()


@dataclass_transform(frozen_default=True, field_specifiers=(field,))
def frozen[T](declared: type[T]) -> type[T]:
    """Like `@dataclass(frozen=True, slots=True)`, for a class without base classes.

    >>> @frozen
    ... class Price:
    ...     minor: int
    ...     currency: str = "EUR"
    >>> Price(650)
    Price(minor=650, currency='EUR')
    """
    if declared.__bases__ not in {(object,), (Generic,)}:
        raise TypeError(f"{declared.__qualname__} has a base class: use @dataclass(frozen=True, slots=True)")
    frozen_class = _FrozenClass(declared)
    _incomplete.add(frozen_class)
    return frozen_class.cls


def generate_deferred_methods() -> None:
    """Complete all classes that are imported, so that no later use of one waits for the compiler."""
    for frozen_class in list(_incomplete):
        frozen_class.generate_all()


class _FrozenClass:
    """A class with slots and placeholders, and the body from which its methods are generated.

    Threads may generate the same attribute at once, with equal results.
    """

    def __init__(self, declared: type) -> None:
        body = {name: value for name, value in vars(declared).items() if name not in {"__dict__", "__weakref__"}}
        self._body = body | {"__qualname__": declared.__qualname__}
        hints = get_annotations(declared, format=Format.FORWARDREF)
        self._hints = {name: hint for name, hint in hints.items() if ClassVar not in (hint, get_origin(hint))}
        # A default would conflict with its slot. It becomes part of `__init__`.
        namespace = {name: value for name, value in self._body.items() if name not in self._hints}
        self._deferred = [name for name in _GENERATED if namespace.get(name) is None]
        namespace |= {name: _Placeholder(self, name) for name in self._deferred}
        namespace |= {"__slots__": tuple(self._hints), "__setattr__": _refuse_change, "__delattr__": _refuse_change}
        self.cls: type[Any] = type(declared.__name__, declared.__bases__, namespace)

    def provide(self, name: str) -> None:
        uses_field_options = any(isinstance(value, Field) for value in self._body.values())
        if name == "__init__" and not uses_field_options:
            setattr(self.cls, name, self._compile_init())
        else:
            self.generate_all()

    def generate_all(self) -> None:
        # Without a docstring, `dataclass` would derive one from the signature, which is slow.
        copy = type(self.cls.__name__, self.cls.__bases__, self._body | {"__doc__": self.cls.__name__})
        generated = vars(dataclass(frozen=True, slots=True)(copy))
        for name in self._deferred:
            setattr(self.cls, name, generated[name])
        _incomplete.discard(self)

    def _compile_init(self) -> FunctionType:
        parameters = [f"{name}=_body[{name!r}]" if name in self._body else name for name in self._hints]
        statements = [f"_set(_self, {name!r}, {name})" for name in self._hints]
        if "__post_init__" in self._body:
            statements.append("_self.__post_init__()")
        scope: dict[str, Any] = {"__name__": self.cls.__module__, "_body": self._body, "_set": object.__setattr__}
        exec(f"def __init__(_self, {', '.join(parameters)}): {'; '.join(statements) or 'pass'}", scope)
        init: FunctionType = scope["__init__"]
        init.__qualname__ = f"{self.cls.__qualname__}.__init__"
        init.__annotations__ = self._hints | {"return": None}
        return init


class _Placeholder:
    """A descriptor that replaces itself with the generated attribute."""

    def __init__(self, frozen_class: _FrozenClass, name: str) -> None:
        self._frozen_class = frozen_class
        self._name = name

    def __get__(self, instance: object, owner: type) -> object:
        self._frozen_class.provide(self._name)
        attribute = vars(self._frozen_class.cls)[self._name]
        return attribute.__get__(instance, owner) if isinstance(attribute, FunctionType) else attribute


def _refuse_change(self: object, name: str, *_value: object) -> NoReturn:
    raise FrozenInstanceError(f"cannot change field {name!r}")
