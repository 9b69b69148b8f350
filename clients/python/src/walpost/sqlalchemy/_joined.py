"""A handler's session, which joins the consumer's transaction and otherwise behaves like a request's."""

import inspect
from collections.abc import Callable, Iterator, Mapping, Sized
from contextlib import contextmanager
from contextvars import Context, ContextVar, copy_context
from functools import partial
from typing import Any
from weakref import WeakSet

from sqlalchemy import Connection, Engine, Update
from sqlalchemy import inspect as inspect_mapper
from sqlalchemy.exc import UnboundExecutionError
from sqlalchemy.orm import Session, SessionTransaction
from sqlalchemy.orm.attributes import set_committed_value
from sqlalchemy.sql.util import find_tables
from sqlalchemy.util import immutabledict

from walpost._errors import logger
from walpost.sqlalchemy._binds import find_writer
from walpost.sqlalchemy._sessions import Factory, create_session

# The sessions whose handler is running. They are in a transaction even before they have begun.
handlers_sessions: WeakSet[Session] = WeakSet()


class _Intercepted:
    """Stands in for a session's listeners of one event. A function gets the event's calls instead."""

    def __init__(self, session: Session, name: str, receive: Callable[..., None]) -> None:
        self.listeners = getattr(session.dispatch, name).for_modify(session.dispatch)
        self._receive = receive
        setattr(session.dispatch, name, self)

    def for_modify(self, _: object) -> Any:
        return self.listeners

    def __getattr__(self, name: str) -> Any:
        return getattr(self.listeners, name)

    def __call__(self, *arguments: object) -> None:
        self._receive(self.listeners, *arguments)


class JoinedSession:
    """Runs a session's statements on the consumer's connection, and holds back its hooks until the real commit.

    require_open fails unless the consumer's transaction can continue.
    """

    def __init__(self, factory: Factory, connection: Connection, require_open: Callable[[], None]) -> None:
        self._factory = factory
        self._new = create_session(factory)
        session = self._session = self._new.sync
        self._first_target = _get_target(session)
        self._connection = connection
        self._require_open = require_open
        self._ask = session.get_bind
        self._routes = getattr(self._ask, "__func__", None) is not Session.get_bind
        try:
            self._home = find_writer(session).engine
        except UnboundExecutionError:  # a test need not configure the consumer's sessionmaker
            session.bind = self._home = connection.engine
        self._writer = self._home
        self._first_context = copy_context()
        self._is_running = False
        self._has_begun = False  # whether the session's current transaction has the connection
        self._is_committing = False
        self._has_committed = False
        self._has_given_bind = False  # whether the application holds the connection in place of an engine
        self._committed_tasks: object = None
        self._is_commit_a_repeat = False
        self.has_written = False  # whether the session's current transaction has done more than read
        self.is_rolled_back = False
        self.has_begin_hooks = False
        self._held: list[tuple[Context, Callable[[], object]]] = []
        self._held_info: dict[object, object] = {}

        # SQLAlchemy 2.1 applies a session's options to its connection, whose level the consumer has checked and set.
        options = getattr(session, "execution_options", {})
        self._options = immutabledict({name: value for name, value in options.items() if name != "isolation_level"})
        self._replaced = {name: vars(session).get(name) for name in ("join_transaction_mode", "expire_on_commit")}
        if options:
            self._replaced["execution_options"] = options
            vars(session)["execution_options"] = self._options
        session.join_transaction_mode = "rollback_only"
        vars(session).update(get_bind=self._get_bind, close=self._forget_reads)
        receivers = {"after_begin": self._begin, "after_commit": self._commit, "after_transaction_end": self._end}
        self._events = {name: _Intercepted(session, name, receive) for name, receive in receivers.items()}  # type: ignore[arg-type]

    def run(self, handle: Callable[[Any], object]) -> object:
        """Call the function with the session, and commit what it has left."""
        session = self._session
        handlers_sessions.add(session)
        try:
            with self._running():
                result = handle(self._new.given)
                self._require_open()
                if not session.in_transaction() and not self._has_committed:
                    session.begin()  # the handler may only have added a hook
                if session.in_transaction():
                    session.expire_on_commit = False  # the hooks read the objects
                    self._is_commit_a_repeat = self._committed_tasks == self._summarize_tasks()
                    session.commit()
            return result
        except BaseException:
            self.discard()
            raise
        finally:
            handlers_sessions.discard(session)

    def release(self, connection: Connection) -> None:
        """Call the hooks after the real commit, and close the session. Expired objects load on that connection."""
        self._connection = connection
        self._require_open = lambda: None
        for context, call in self._held:  # a finished call keeps its objects alive for the next
            try:
                context.run(self._call_hook, call)
            except Exception:
                logger.exception("A session's hook failed after the commit. Its event is applied, and is not retried")
        self._held.clear()
        self._is_committing = True  # the end of a transaction that only hooks have begun is no news to them
        self._close()

    def discard(self) -> None:
        """Roll the session back and close it, because its event is not applied."""
        session = self._session
        self._is_committing = False
        try:
            if (self._has_committed or self._held) and not self.is_rolled_back and not session.in_transaction():
                session.begin()  # the hooks learn that the commit has not happened
            session.rollback()
        except Exception:
            logger.exception("A handler's session could not roll back")
        self._close()

    def _close(self) -> None:
        """Close the session and make it an ordinary one, since the application may have kept it."""
        session = self._session
        del vars(session)["get_bind"], vars(session)["close"]
        vars(session).update(self._replaced)
        try:
            session.close()
        except Exception:
            logger.exception("A handler's session could not close")
        for name, intercepted in self._events.items():
            setattr(session.dispatch, name, intercepted.listeners)

    def _forget_reads(self) -> None:
        """Stand in for close(). The session forgets what it has read, but keeps its changes for the consumer."""
        session = self._session
        if session not in handlers_sessions or session.new or session.dirty or session.deleted:
            return
        session.expunge_all()
        if (transaction := session.get_transaction()) and not (self.has_written or session.in_nested_transaction()):
            self._is_committing = True  # its end is no rollback
            transaction.close()

    def _summarize_tasks(self) -> object:
        """Return a value that changes when the application adds an after_commit hook, or queues a task in info."""
        info = {key: (id(each), isinstance(each, Sized) and len(each)) for key, each in self._session.info.items()}
        return list(self._events["after_commit"].listeners), info

    def _call_hook(self, call: Callable[[], object]) -> None:
        with self._running():
            call()

    @contextmanager
    def _running(self) -> Iterator[None]:
        """Lend the connection to the session. A connection has no public way to remove an option."""
        usual_options = self._connection._execution_options
        vars(self._connection)["execution_options"] = self._set_options
        self._is_running = True
        if self._has_begun:  # an earlier hook has read an object
            self._connection._execution_options = self._get_options(self._writer)
        try:
            with self._new.enter_scope():
                yield
        finally:
            self._is_running = False
            self._connection._execution_options = usual_options
            del vars(self._connection)["execution_options"]

    def _set_options(self, **options: Any) -> Connection:
        """Stand in for the connection's execution_options(). An engine's would return a copy, and change nothing."""
        if self._has_given_bind and _is_called_by_application():
            raise RuntimeError(
                "in a handler, session.get_bind() returns the consumer's connection, which execution_options() "
                "would change in place: give the options to a statement, or to session.connection(execution_options=)"
            )
        return Connection.execution_options(self._connection, **options)

    def _get_bind(self, mapper: Any = None, clause: Any = None, **others: Any) -> Engine | Connection:
        """Return the consumer's connection for all that the session would write through its pool, reads included."""
        bind = None
        if self._routes and not getattr(clause, "is_dml", False):
            bind = find_writer(self._session, self._ask, _to_write(mapper, clause), mapper=mapper, **others)
        if bind is None or not self._is_own(bind):
            bind = self._ask(mapper=mapper, clause=clause, **others)
        if not self._is_own(bind):
            return bind
        if not self._is_running:
            raise RuntimeError("the session's handler has returned: a background task needs a session of its own")
        self._require_open()
        if bind is not self._connection:
            self._choose_writer(bind.engine)
        self._has_given_bind |= _is_called_by_application()
        return self._connection

    def _is_own(self, bind: Engine | Connection) -> bool:
        return bind.engine.pool in (self._home.pool, self._connection.engine.pool)

    def _choose_writer(self, writer: Engine) -> None:
        """Give the connection that engine's options. In a request, each engine has a connection of its own."""
        options = writer.get_execution_options()
        if self._has_begun and options == self._writer.get_execution_options():
            return
        # An engine from execution_options() has listeners of its own if it sets an isolation level.
        has_listeners = hasattr(writer, "_proxied") and vars(writer).get("_has_events")
        if has_listeners and options != self._home.get_execution_options():
            raise RuntimeError(
                "the session has chosen an engine with an isolation level or listeners of its own, "
                "which cannot apply to the consumer's connection"
            )
        if self._has_begun and (
            self.has_begin_hooks or self._connection.get_execution_options() != self._get_options(self._writer)
        ):
            raise RuntimeError(
                "the session has chosen an engine with other execution options, but its after_begin hooks and "
                "its connection's options apply once for a transaction: call session.commit() in between"
            )
        self._writer = writer
        self._connection._execution_options = self._get_options(writer)

    def _get_options(self, writer: Engine) -> Any:
        return immutabledict({**writer.get_execution_options(), **self._options})

    def _begin(self, listeners: Any, session: Session, transaction: SessionTransaction, connection: Connection) -> None:
        if connection is not self._connection and self._is_own(connection):
            raise RuntimeError("the session has opened a second connection, outside its transaction: omit the bind")
        self.has_written |= connection is not self._connection  # another engine's statements are not seen
        if connection is self._connection and transaction.parent is None:
            self._has_begun = True
            self.has_begin_hooks |= bool(listeners or self._writer.dispatch.begin)
            if not _has_same_values(self._first_context, copy_context()):
                _refuse_early_hooks(self._writer, self._first_context)
                self._refuse_early_session()
            self._writer.dispatch.begin(connection)  # its first call came before the handler chose a tenant
        had_given_bind, self._has_given_bind = self._has_given_bind, False  # a hook gets a connection, and knows it
        try:
            listeners(session, transaction, connection)
        finally:
            self._has_given_bind |= had_given_bind

    def _refuse_early_session(self) -> None:
        """Fail if the factory would choose another database or schema with the variables that the handler has set."""
        wanted = _get_target(copy_context().run(create_session, self._factory).sync)
        used = self._connection.engine.url, self._connection.get_execution_options().get("schema_translate_map")
        if wanted not in (self._first_target, used):
            raise RuntimeError(
                "the session's factory has run before the handler chose its tenant: "
                "call session.connection(execution_options=...) with the schema_translate_map in the handler, "
                "or choose the engine in the session's get_bind"
            )

    def _commit(self, listeners: Any, session: Session) -> None:
        if session.in_nested_transaction():
            listeners(session)
            return
        self._is_committing = True
        self._has_committed = True
        self._committed_tasks = self._summarize_tasks()
        if self.has_written or not self._is_commit_a_repeat:
            has_own_hooks = any(getattr(each, "__module__", "") != "walpost.sqlalchemy._emit" for each in listeners)
            self._hold([_remember_columns(session), *listeners] if has_own_hooks else listeners, session)

    def _end(self, listeners: Any, session: Session, transaction: SessionTransaction) -> None:
        if transaction.parent is not None:
            listeners(session, transaction)
            return
        self._has_begun = self.has_written = False
        if self._is_committing:
            self._is_committing = False
            self._hold(listeners, session, transaction)
        else:
            self.is_rolled_back = True
            listeners(session, transaction)

    def _hold(self, listeners: Any, *arguments: object) -> None:
        """Keep the listeners' calls, with the context variables and the entries of info that they would see."""
        context = copy_context()
        if self._held and _has_same_values(self._held[-1][0], context):
            context = self._held[-1][0]
        info = self._session.info
        seen = self._held_info
        if changed := {key: value for key, value in info.items() if key not in seen or seen[key] is not value}:
            self._held.append((context, partial(info.update, changed)))
        self._held_info = dict(info)
        self._held += [(context, partial(listener, *arguments)) for listener in listeners]


def _remember_columns(session: Session) -> Callable[[Session], None]:
    """Return a hook that restores the objects' loaded columns, and their place in a session that was closed.

    In a request, after_commit hooks run before the objects expire. A later query could read another tenant's row.
    """
    saved = [
        (state, state.obj(), {key: state.dict[key] for key in state.mapper.column_attrs.keys() if key in state.dict})
        for state in session.identity_map.all_states()
    ]

    def restore(_: Session) -> None:
        for state, instance, columns in saved:
            if instance is not None:
                if state.session_id in (None, session.hash_key) and not state.was_deleted:
                    state.session_id = session.hash_key
                    session.identity_map.replace(state)
                for key, value in columns.items():
                    set_committed_value(instance, key, value)

    return restore


def _is_called_by_application() -> bool:
    """Report whether the calling function's own caller is outside SQLAlchemy and walpost."""
    frame = inspect.currentframe()
    frame = frame and frame.f_back and frame.f_back.f_back
    while frame and frame.f_code.co_name == "get_bind":  # a scoped or asynchronous session passes the call on
        frame = frame.f_back
    return frame is not None and not frame.f_globals.get("__name__", "").startswith(("sqlalchemy.", "walpost."))


def _has_same_values(first: Mapping[Any, object], second: Mapping[Any, object]) -> bool:
    return len(first) == len(second) and all(key in second and second[key] is first[key] for key in first)


def _to_write(mapper: Any, clause: Any) -> Update | None:
    """Return an update of the table that the mapper or the statement reads, with the statement's options."""
    source = clause if mapper is None else inspect_mapper(mapper).local_table
    tables = [] if source is None else find_tables(source)
    if not tables:
        return None
    return tables[0].update().execution_options(**getattr(clause, "_execution_options", {}))


def _get_target(session: Session) -> tuple[object, object]:
    """Return the URL and the schema_translate_map with which a session was created."""
    bind = session.bind
    options = {**(bind.get_execution_options() if bind else {}), **getattr(session, "execution_options", {})}
    return bind and bind.engine.url, options.get("schema_translate_map")


def _refuse_early_hooks(engine: Engine, first_context: Context) -> None:
    """Fail if a hook that ran when the consumer took its connection names a variable that the handler has set."""
    context = copy_context()
    for hook in (*engine.pool.dispatch.checkout, *engine.dispatch.engine_connect):
        for variable in _find_variables(hook, depth=2):
            if context.get(variable) is not first_context.get(variable):
                raise RuntimeError(
                    f"the engine's hook {hook.__name__} has run before the handler set {variable.name}: "
                    "read that variable in the session's after_begin hook"
                )


def _find_variables(function: Callable[..., object], depth: int) -> Iterator[ContextVar[object]]:
    """Yield the context variables that a function names, and those of the functions that it names, to that depth."""
    try:
        found = inspect.getclosurevars(inspect.unwrap(function))
    except (TypeError, ValueError):  # it is no plain function
        return
    for value in {**found.globals, **found.nonlocals}.values():
        if isinstance(value, ContextVar):
            yield value
        elif depth and inspect.isfunction(value):
            yield from _find_variables(value, depth - 1)
