"""The table of sessions, compared with a dictionary."""

from zkpy.state.sessions import SessionTable

IDS = [server << 56 | number for server in (-128, 1, 127) for number in range(6)]


def content(table):
    return [(session, held.timeout_ms) for session, held in table.items()]


def test_a_table_and_its_copies_change_apart(rng):
    tables = [(SessionTable(), {})]
    for step in range(1000):
        table, model = rng.choice(tables)
        session = rng.choice(IDS)
        if rng.random() < 0.05:
            tables = [*tables[-3:], (table.copy(), dict(model))]
        elif session in model:
            table.remove(session)
            del model[session]
        else:
            table.add(session, step, bytes(16))
            model[session] = step
        for table, model in tables:
            assert content(table) == sorted(model.items())
            assert (len(table), session in table) == (len(model), session in model)


def test_sessions_may_close_while_they_are_listed():
    table = SessionTable()
    for session in IDS:
        table.add(session, 1, bytes(16))
    listed = table.items()
    assert next(listed)[0] == IDS[0]
    for session in IDS[:-1]:
        table.remove(session)
    assert list(dict(listed)) == IDS[-1:]
