"""A table behaves like a dictionary, whenever checkpoints begin, end or fail."""

from hypothesis import given
from hypothesis import strategies as st

from mesh.core.tables import Tables
from tests.support.devices.saved_tables import SavedInMemory, save

KEYS = [b"a", b"b", b"c"]
STEPS = st.lists(st.tuples(st.sampled_from(["set", "edit", "pop", "begin", "end", "restart"]), st.sampled_from(KEYS)))


@given(STEPS, st.booleans())
def test_a_table_equals_a_dictionary_and_a_checkpoint_has_the_state_at_its_beginning(steps, cached):
    tables, model, changes, frozen = Tables(), {}, None, None
    for number, (step, key) in enumerate(steps):
        table = tables.open("numbers", cached=cached)
        if step == "set":
            table[key], model[key] = [number], [number]
        elif step == "edit":
            table.edit(key, list).append(number)
            model[key] = [*model.get(key, []), number]
        elif step == "pop":
            assert table.pop(key) == model.pop(key, None)
        elif step == "begin":  # Without an end, the previous save has failed.
            changes, frozen = tables.begin_save(), dict(model)
        elif step == "end" and changes is not None:
            saved, changes = (tables.saved or SavedInMemory()).updated(changes), None
            tables.end_save(saved)
            assert dict(Tables(saved).open("numbers").items()) == frozen
        elif step == "restart":
            tables, changes = save(tables), None
        table = tables.open("numbers", cached=cached)
        assert dict(table.items()) == model
        assert (len(table), bool(table)) == (len(model), bool(model))
        assert [key in table for key in KEYS] == [key in model for key in KEYS]
