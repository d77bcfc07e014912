"""`Forms`: the forms of payload that other programs use in a service, as a registration knows them.

A registration has to follow these forms (see `payload.py`), also when they come later: a Dubbo
application that starts after ours would read none of its own instances.  If every registration read
every other, a service would cost the square of its size.  So only one of them, the *scout*, reads
the instances.  It lists their forms in a note, which the others follow.

    /zkpy/forms/BASE/NAME    ephemeral: {"scout":"<32 hex>","forms":["<class>", ...]}

When the note goes, the registration that creates it first is the next scout.  A registration that
cannot use the note, for example because of an ACL, reads the instances itself.
"""

import json
import logging
import uuid
from contextlib import suppress
from typing import Any, Final

import attrs
from kazoo.exceptions import NoAuthError, NoChildrenForEphemeralsError, NodeExistsError, NoNodeError

from zkpy.recipes.config import InvalidConfigError, Schema
from zkpy.recipes.registry.instance import FormatError, decode
from zkpy.recipes.registry.payload import form_of, is_default
from zkpy.recipes.shared.children import Children, Followed
from zkpy.recipes.shared.loop import Loop
from zkpy.recipes.shared.wait import Wait

log = logging.getLogger(__name__)

NOTES: Final = "/zkpy/forms"
OTHER: Final = ""
"""The form of a payload that is neither Spring's nor Dubbo's."""


@attrs.frozen
class Note:
    scout: str
    forms: list[str] | None
    """None until the scout has read the instances."""


_NOTE: Final = Schema(Note)


class Forms:
    """The steps of one loop call `read`."""

    def __init__(self, loop: Loop, service: str) -> None:
        self._client, self._path = loop.client, f"{NOTES}{service}"
        self._id = uuid.uuid4().hex
        self._instances = Children(loop, service, form_at, skips=(NoAuthError,))
        self._notes = Followed[str, Note | None](loop.client, loop.wake, str, decode_note)
        self._seen: set[str] | None = None
        """All forms that were ever seen: their readers may outlive their instances."""
        self._may_be_scout = self._is_alone = False

    def read(self, wait: Wait) -> set[str]:
        """The forms.  A change wakes the loop."""
        while True:
            try:
                found = self._look(wait) if self._is_alone else self._share(wait)
            except NoNodeError as why:
                log.debug("%s: read again after %r", self._path, why)
                self._notes.forget()
            except (NoAuthError, NoChildrenForEphemeralsError) as why:
                if self._is_alone:
                    raise
                log.info("%s cannot be used, so each instance reads all: %r", self._path, why)
                self.resign(wait)
                self._is_alone = True
            else:
                self._seen = found.union(self._seen or ())
                return self._seen

    def resign(self, wait: Wait) -> None:
        """Delete the note, if it is ours."""
        if not self._may_be_scout:
            return
        with suppress(NoAuthError):
            note = self._notes.read(wait, [self._path]).get(self._path)
            if note is not None and note.scout == self._id:
                wait.delete(self._path)

    def close(self) -> None:
        """Remove all watches.  The next `read` reads everything again."""
        self._notes.forget()
        self._instances.close()

    def _share(self, wait: Wait) -> set[str]:
        while not (found := self._notes.read(wait, [self._path])):
            self._create_note(wait)
        note = found[self._path]
        if note is None:
            return self._look(wait)
        if note.scout == self._id:
            forms = self._look(wait)
            if note.forms != sorted(forms):
                wait.result(self._client.set_async(self._path, self._encode(sorted(forms))))
            return forms
        if note.forms is None and self._seen is None:
            return self._look(wait)
        self._instances.close()
        return set(note.forms or ())

    def _create_note(self, wait: Wait) -> None:
        forms = None
        if self._seen is None:  # Not when a scout has left, since all would read all then.
            forms = sorted(self._look(wait))
        self._may_be_scout = True
        creating = self._client.create_async(self._path, self._encode(forms), ephemeral=True)
        self._notes.read(wait, [self._path])
        try:
            with suppress(NodeExistsError):
                wait.result(creating)
        except NoNodeError:
            wait.create_missing(self._path.rpartition("/")[0])

    def _look(self, wait: Wait) -> set[str]:
        return {each for each in self._instances.read(wait).values() if each is not None}

    def _encode(self, forms: list[str] | None) -> bytes:
        return json.dumps({"scout": self._id, "forms": forms}, separators=(",", ":")).encode()


def decode_note(path: str, data: bytes, stat: Any) -> Note | None:
    """None if no scout wrote it."""
    try:
        return _NOTE.read(json.loads(data)) if stat.ephemeralOwner else None
    except (ValueError, RecursionError, InvalidConfigError):
        return None


def form_at(name: str, data: bytes, stat: Any) -> str | None:
    """The form of an instance's payload.  None if it says nothing of the service's readers: if this
    recipe wrote it by itself, or it cannot be read."""
    try:
        found = decode(data, name)
    except FormatError:
        return None
    is_ours = found.uri is not None if found.payload is None else is_default(found.payload, name)
    return None if is_ours else form_of(found.payload) or OTHER
