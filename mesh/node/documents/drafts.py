"""A transaction, and the mutable views through which the application edits a document. No I/O."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, MutableMapping, MutableSequence
from contextlib import closing
from typing import Any, Final, NoReturn, Self

from automerge.core import ROOT, ObjType, ScalarType

from mesh.node.documents.changes import INTEGERS, Action, OperationId, decode_change
from mesh.node.documents.columns import require
from mesh.node.documents.contents import Contents
from mesh.node.documents.diff import diff
from mesh.node.documents.graph import DEPTH_MAX
from mesh.node.documents.history import History
from mesh.node.documents.values import Text, Whole, operation_id, scalar_type

_SHARED_RECORDS_MAX: Final = 100
"""A larger top-level assignment is an import. Each shared container is an actor, and slows down every later edit."""


class Transaction:
    """One edit. It consists of several changes if it creates shared containers."""

    def __init__(self, history: History) -> None:
        self._history = history
        self._private: set[OperationId] = set()
        """The containers that no other member can have yet."""
        self._binding: Any = None
        self._heads: list[bytes] = []
        self._has_ended = False
        self.text_assignments = Counter[OperationId]()

    @property
    def reader(self) -> Any:
        if self._has_ended:
            raise RuntimeError("this edit has ended; read the document itself, or start another edit")
        return self._history.automerge if self._binding is None else self._binding

    @property
    def contents(self) -> Contents:
        return self._history.contents(None if self.reader is self._history.automerge else self._binding)

    @property
    def writer(self) -> Any:
        """The binding's transaction. It begins at the first write, because its cost grows with the actors."""
        if self._binding is None:
            self._heads = self.reader.get_heads()
            self._binding = self.reader.transaction()
        return self._binding

    def flush(self) -> None:
        """Apply the edit so far, or raise ValueError if peers would reject it."""
        self.commit()
        self._history.merge()
        self._history.check_pending()

    def commit(self) -> None:
        """Turn the operations so far into a pending change."""
        if self._binding is None:
            return
        self._binding.commit()
        self._binding = None
        automerge = self._history.automerge
        if automerge.get_heads() != self._heads and (change := automerge.get_last_local_change()) is not None:
            self._history.add_pending(decode_change(change.raw_bytes))

    def close(self) -> None:
        """Discard the operations that were not committed."""
        self._has_ended = True
        if self._binding is not None:
            self._binding.rollback()
            self._binding = None

    def view(self, value: Any, handle: bytes) -> Any:
        if not isinstance(value, ObjType):
            return value[1]
        if value == ObjType.Text:
            return TextDraft(self, handle)
        return ListDraft(self, handle) if value == ObjType.List else MapDraft(self, handle)

    def write(
        self,
        parent: bytes,
        key: str | int,
        value: Any,
        *,
        insert: bool = False,
        share_records: bool = False,
        is_default: bool = False,
    ) -> None:
        """Store a value that `_copy` has checked."""
        share = True
        while isinstance(value, Whole):  # Whatever a private container contains is private too.
            value, share = value.value, False
        is_shareable = share and isinstance(value, (dict, list, Text))
        if is_default and not is_shareable and operation_id(parent) not in self._private:
            self.writer.put(parent, key, ScalarType.Uint, _count_operations(value))  # See the module `defaults`.
        match value:
            case Text():
                handle = self._create(parent, key, ObjType.Text, Action.MAKE_TEXT, insert=insert, share=share)
                TextDraft(self, handle).append(value)
            case list():
                handle = self._create(parent, key, ObjType.List, Action.MAKE_LIST, insert=insert, share=share)
                ListDraft(self, handle).extend(value)
            case dict():
                share = share and (share_records or parent == ROOT or not _is_record(value))
                handle = self._create(parent, key, ObjType.Map, Action.MAKE_MAP, insert=insert, share=share)
                for name, item in value.items():
                    # Edits that were waiting for a shared container may have filled it already.
                    if not (is_default and self.reader.get(handle, name)):
                        self.write(handle, name, item, share_records=share_records, is_default=is_default)
            case _ if insert:
                self.writer.insert(parent, key, scalar_type(value), value)
            case _:
                self._put(parent, key, value)

    def _put(self, parent: bytes, key: str | int, scalar: Any) -> None:
        greatest = self.reader.get(parent, key)
        shown = greatest and self.contents.get(parent, key)
        if _is_scalar(shown, scalar):
            if not self._has_conflict(parent, key, operation_id(shown[1])):
                return
            self._confirm_winner(parent, key, scalar)
        elif _is_scalar(greatest, scalar):  # Automerge would keep that default, and only delete the real value.
            self.writer.delete(parent, key)
        self.writer.put(parent, key, scalar_type(scalar), scalar)

    def _has_conflict(self, parent: bytes, key: str | int, shown: OperationId) -> bool:
        container = operation_id(parent)
        by_key = self._history.graph.versions.get(container, {})
        if isinstance(key, str):
            return shown in by_key.get(key, ()) and bool(self.contents.hidden_values(container, key, shown))
        return any(len(versions) > 1 and shown in versions for versions in by_key.values())

    def _confirm_winner(self, parent: bytes, key: str | int, scalar: Any) -> None:
        """Write another scalar first. Automerge would only delete the rivals, which a concurrent change can erase."""
        self._put(parent, key, False if scalar is None else None)

    def _create(
        self, parent: bytes, key: str | int, kind: ObjType, action: Action, *, insert: bool, share: bool
    ) -> Any:
        if share and isinstance(key, str) and operation_id(parent) not in self._private:
            # Changes that were waiting for a shared container may delete it at once.
            while self.reader.get(parent, key) is None:
                self.flush()
                self._history.add_pending(self._history.graph.creation(operation_id(parent), key, action))
                self.flush()
                if (created := self.reader.get(parent, key)) and created[0] == kind:
                    return created[1]
        create = self.writer.insert_object if insert else self.writer.put_object
        handle = create(parent, key, kind)
        self._private.add(operation_id(handle))
        return handle


def export(history: History) -> bytes:
    """Save a document for other programs. They know nothing of defaults, so replace those that they would show."""
    branch = history.branch()
    contents = history.contents()
    with closing(Transaction(branch)) as transaction:
        for parent, key in contents.outranked_keys():
            transaction.writer.delete(parent, key)
            transaction.write(parent, key, Whole(contents.extract(*contents.get(parent, key))))
        transaction.commit()
    return branch.automerge.save()


def _is_scalar(found: Any, scalar: Any) -> bool:
    return bool(found and found[0] == (scalar_type(scalar), scalar))


def _count_operations(value: Any) -> int:
    match value:
        case Whole():
            return _count_operations(value.value)
        case dict() | list():
            return 1 + sum(map(_count_operations, value.values() if isinstance(value, dict) else value))
        case _:
            return 1 + len(value) if isinstance(value, Text) else 1


def _is_record(value: dict[str, Any]) -> bool:
    return not all(isinstance(item, (dict, list, Text)) for item in value.values())


def _count_records(value: Any) -> int:
    return _is_record(value) + sum(map(_count_records, value.values())) if isinstance(value, dict) else 0


def _copy(value: Any, levels_left: int = DEPTH_MAX) -> Any:
    """Check a whole value before any of it is written, and detach it from the document."""
    require(levels_left, f"the value contains itself, or is nested more than {DEPTH_MAX} levels deep")
    match value:
        case _Draft():
            return _copy(value.copy(), levels_left)
        case Whole():
            return Whole(_copy(value.value, levels_left))
        case Mapping():
            return {_check_key(key): _copy(item, levels_left - 1) for key, item in value.items()}
        case list() | tuple():
            return [_copy(item, levels_left - 1) for item in value]
        case int():
            require(int(value) in INTEGERS, "an integer in a document must fit in 64 bits, with its sign")
        case str():
            value.encode()  # Raises for a lone surrogate.
        case _:
            scalar_type(value)
    return value


def _check_key(key: object) -> str:
    if not isinstance(key, str):
        raise TypeError(f"a key must be a str, not {type(key).__name__}")
    key.encode()
    return key


class _Draft:  # noqa: PLW1641  It is mutable.
    def __init__(self, transaction: Transaction, handle: bytes) -> None:
        self._transaction = transaction
        self._handle = handle

    @property
    def _reader(self) -> Any:
        return self._transaction.reader

    def copy(self) -> Any:
        """Return the contents as plain values, which stay valid after the edit."""
        return self._transaction.contents.extract(self._reader.object_type(self._handle), self._handle)

    def __deepcopy__(self, memo: object) -> Any:
        return self.copy()

    def __len__(self) -> int:
        return int(self._reader.length(self._handle))

    def __eq__(self, other: object) -> bool:
        return bool(self.copy() == other)

    def __repr__(self) -> str:
        return repr(self.copy())

    def is_view_of(self, transaction: Transaction, handle: bytes) -> bool:
        return transaction is self._transaction and operation_id(handle) == operation_id(self._handle)

    def _assign(self, key: str | int, value: Any) -> None:
        current = self._transaction.contents.get(self._handle, key)
        if current and isinstance(value, _Draft) and value.is_view_of(self._transaction, current[1]):
            return  # `+=` assigns what it has just edited in place.
        if current and current[0] == ObjType.Text and type(value) is str:
            TextDraft(self._transaction, current[1]).update(value)
            self._transaction.text_assignments[operation_id(current[1])] += 1
            return
        value = _copy(value)
        share_records = self._handle == ROOT and _count_records(value) <= _SHARED_RECORDS_MAX
        self._transaction.write(self._handle, key, value, share_records=share_records)

    def _span(self, index: int | slice) -> range:
        try:
            span = range(len(self))[index]
        except IndexError:
            raise IndexError(f"index {index} is out of range for a length of {len(self)}") from None
        if isinstance(span, int):
            return range(span, span + 1)
        require(span.step == 1, "a slice with a step cannot be edited")
        return span


def _detach(value: Any) -> Any:
    return value.copy() if isinstance(value, _Draft) else value


class MapDraft(_Draft, MutableMapping[str, Any]):
    def __getitem__(self, key: str) -> Any:
        if (found := self._transaction.contents.get(self._handle, _check_key(key))) is None:
            raise KeyError(key)
        return self._transaction.view(*found)

    def __setitem__(self, key: str, value: Any) -> None:
        self._assign(_check_key(key), value)

    def __delitem__(self, key: str) -> None:
        if key not in self:
            raise KeyError(key)
        self._transaction.writer.delete(self._handle, key)

    def __iter__(self) -> Iterator[str]:
        keys: list[str] = self._reader.keys(self._handle)
        return iter(keys)

    def __ior__(self, other: Any) -> Self:
        self.update(other)
        return self

    def setdefault(self, key: str, default: Any = None) -> Any:
        """Return the document's value, because edits to `default` itself would be lost."""
        if key not in self:
            self._transaction.write(self._handle, key, _copy(default), share_records=True, is_default=True)
        return self[key]

    def pop(self, key: str, *default: Any) -> Any:
        return _detach(super().pop(key, *default))


class ListDraft(_Draft, MutableSequence[Any]):
    def __getitem__(self, index: int | slice) -> Any:
        if isinstance(index, slice):
            return [self[position] for position in range(len(self))[index]]
        return self._transaction.view(*self._reader.get(self._handle, self._span(index).start))

    def __setitem__(self, index: int | slice, value: Any) -> None:
        start = self._span(index).start
        if not isinstance(index, slice):
            self._assign(start, value)
            return
        items = list(value)
        if self._try_to_filter(index, items):
            return
        items = _copy(items)
        del self[index]
        for position, item in enumerate(items, start):
            self._transaction.write(self._handle, position, item, insert=True)

    def __delitem__(self, index: int | slice) -> None:
        for position in reversed(self._span(index)):
            self._transaction.writer.delete(self._handle, position)

    def __iter__(self) -> Iterator[Any]:
        return (self._transaction.view(*item) for item in self._reader.values(self._handle))

    def _try_to_filter(self, index: slice, items: list[Any]) -> bool:
        """If the slice has these items in this order, delete only its others, so that concurrent edits survive."""
        unmatched = items.copy()
        removed = []
        for position in reversed(self._span(index)):
            if unmatched and self._has_at(position, unmatched[-1]):
                unmatched.pop()
            else:
                removed.append(position)
        if unmatched:
            return False
        for position in removed:
            del self[position]
        return True

    def _has_at(self, position: int, item: Any) -> bool:
        if isinstance(item, _Draft):
            return item.is_view_of(self._transaction, self._reader.get(self._handle, position)[1])
        return type(item) is type(current := self[position]) and item == current

    def insert(self, index: int, value: Any) -> None:
        self[index:index] = [value]

    def extend(self, values: Iterable[Any]) -> None:
        self[len(self) :] = values

    def pop(self, index: int = -1) -> Any:
        return _detach(super().pop(index))

    def sort(self, **_: object) -> NoReturn:
        raise TypeError(
            "a document cannot move list items without hiding concurrent edits to them; "
            "use sorted() or reversed() when you read the list"
        )

    reverse = sort


class TextDraft(_Draft):
    """Indices count code points, like those of a `str`."""

    def __init__(self, transaction: Transaction, handle: bytes) -> None:
        super().__init__(transaction, handle)
        self._assignments = transaction.text_assignments[operation_id(handle)]

    @property
    def _is_stale(self) -> bool:
        """Assigning a `str` edits a text in place, whereas Python would leave earlier references their old value."""
        return self._assignments != self._transaction.text_assignments[operation_id(self._handle)]

    @property
    def _reader(self) -> Any:
        if self._is_stale:
            raise RuntimeError("a str has been assigned over this text; to keep its old value, call copy() first")
        return self._transaction.reader

    def is_view_of(self, transaction: Transaction, handle: bytes) -> bool:
        return super().is_view_of(transaction, handle) and not self._is_stale

    def __str__(self) -> str:
        return str(self.copy())

    def __contains__(self, text: str) -> bool:
        return text in str(self)

    def __iter__(self) -> Iterator[str]:
        return iter(str(self))

    def __getitem__(self, index: int | slice) -> str:
        return str(self)[index]

    def __setitem__(self, index: int | slice, text: str) -> None:
        span = self._span(index)
        self._transaction.writer.splice_text(self._handle, span.start, len(span), _detach(text))

    def __delitem__(self, index: int | slice) -> None:
        self[index] = ""

    def __iadd__(self, text: Any) -> Self:
        self.append(text)
        return self

    def insert(self, index: int, text: str) -> None:
        self[index:index] = text

    def append(self, text: str) -> None:
        self.insert(len(self), text)

    def update(self, text: str) -> None:
        """Replace only the parts that differ, so that concurrent edits to the rest survive."""
        for span, replacement in diff(str(self), _copy(text)):
            self[span] = replacement
