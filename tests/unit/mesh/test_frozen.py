"""A `@frozen` class behaves like a frozen dataclass with slots, whichever of its attributes is used first."""

import copy
import inspect
import pickle
from dataclasses import FrozenInstanceError, asdict, dataclass, field, fields, is_dataclass, replace
from importlib import import_module
from typing import ClassVar

import pytest

from mesh.frozen import frozen, generate_deferred_methods
from tests.support.paths import TREE

STANDARD = dataclass(frozen=True, slots=True)


def plain(decorate):
    @decorate
    class Sale:
        KIND: ClassVar[str] = "sale"
        minor: int
        note: str = "none"

        def __post_init__(self):
            if self.minor < 0:
                raise ValueError("negative")

    return Sale


def with_field_options(decorate):
    @decorate
    class Sale:
        minor: int
        note: str = field(default="none", compare=False, repr=False)
        tags: tuple[str, ...] = field(default_factory=tuple, kw_only=True)
        copies: int = field(default=1, init=False)

    return Sale


def with_own_methods(decorate):
    @decorate
    class Sale[Amount]:  # noqa: PLW1641 - the hash is generated
        minor: Amount
        note: str = "none"

        def __repr__(self):
            return f"<{self.minor}>"

        def __eq__(self, other):
            return self.minor == getattr(other, "minor", None)

    return Sale


def matched(cls):
    match cls(5, "beer"):
        case cls(minor, note):
            return minor, note


def subclassed(cls):
    class Refund(cls):
        def __init__(self, minor):
            super().__init__(minor, "refund")

    return Refund(5).note, Refund(5) == cls(5, "refund")


def extended(cls):
    @STANDARD
    class Refund(cls):
        reason: str = "spilt"

    return asdict(Refund(5))


USES = {
    "construct": lambda cls: (cls(5).note, cls(5, "beer").note, cls(note="beer", minor=5).minor),
    "omit an argument": lambda cls: cls(),
    "add an argument": lambda cls: cls(5, price=1),
    "validate": lambda cls: cls(-1).minor,
    "repr": lambda cls: repr(cls(5, "beer")),
    "compare": lambda cls: (cls(5) == cls(5), cls(5) != cls(6), cls(5, "a") == cls(5, "b"), cls(5) == (5, "none")),
    "hash": lambda cls: hash(cls(5, "beer")),
    "order": lambda cls: cls(5) < cls(6),
    "replace": lambda cls: asdict(replace(cls(5), note="beer")),
    "copy.replace": lambda cls: asdict(copy.replace(cls(5), minor=6)),
    "deepcopy": lambda cls: asdict(copy.deepcopy(cls(5, "beer"))),
    "fields": lambda cls: (is_dataclass(cls), [(one.name, one.default, one.kw_only) for one in fields(cls)]),
    "signature": lambda cls: str(inspect.signature(cls)),
    "layout": lambda cls: (cls.__qualname__, cls.__slots__, hasattr(cls(5), "__dict__"), getattr(cls, "KIND", None)),
    "match": matched,
    "subclass": subclassed,
    "extend": extended,
}


def outcome(use, cls):
    try:
        return use(cls)
    except (TypeError, ValueError) as error:
        return repr(error)


@pytest.mark.parametrize("declare", [plain, with_field_options, with_own_methods])
@pytest.mark.parametrize("first", USES)
def test_class_behaves_like_a_dataclass_after_any_first_use(declare, first):
    ours, standard = declare(frozen), declare(STANDARD)
    for name in (first, *USES):
        assert outcome(USES[name], ours) == outcome(USES[name], standard), name


def test_instance_cannot_be_changed():
    sale = plain(frozen)(5)
    for name in ("minor", "unknown"):
        with pytest.raises(FrozenInstanceError, match=name):
            setattr(sale, name, 6)
        with pytest.raises(FrozenInstanceError, match=name):
            delattr(sale, name)
    assert sale.minor == 5


@frozen
class Batch:
    parent: Batch | None = None


def test_instance_can_be_pickled():
    assert pickle.loads(pickle.dumps(Batch(Batch()))) == Batch(Batch())


def test_class_with_a_base_is_refused():
    with pytest.raises(TypeError, match="Larger has a base class"):

        @frozen
        class Larger(Batch):
            size: int = 0


def test_methods_are_generated_only_when_needed_or_requested():
    def generated(cls):
        return {name for name in ("__init__", "__eq__", "__repr__") if inspect.isfunction(vars(cls)[name])}

    used, unused = plain(frozen), plain(frozen)
    used(5)
    assert (generated(used), generated(unused)) == ({"__init__"}, set())
    generate_deferred_methods()
    assert generated(used) == generated(unused) == {"__init__", "__eq__", "__repr__"}


@pytest.mark.full
def test_every_frozen_class_of_the_product_is_a_valid_dataclass():
    """`dataclass` refuses a mutable default, for example, but sees a `@frozen` class only when it generates methods."""
    paths = [path for package in ("mesh", "reader", "gateway") for path in (TREE / package).rglob("*.py")]
    users = [path.relative_to(TREE).with_suffix("") for path in paths if b"\n@frozen\n" in path.read_bytes()]
    modules = {module.__name__: module for module in (import_module(".".join(path.parts)) for path in users)}
    generate_deferred_methods()
    assert inspect.isfunction(vars(modules["mesh.replication.events"].Send)["__eq__"])
