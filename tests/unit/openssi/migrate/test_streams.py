"""A job's pipes across two keepers: nothing is lost or doubled, and nothing piles up."""

from __future__ import annotations

import json
import os

from openssi.migrate import frames, holdings
from openssi.migrate.frames import Frame
from openssi.migrate.holdings import Stream
from openssi.migrate.streams import Streams

PIPES = [Stream(holdings.INPUT, "in", [0]), Stream(holdings.OUTPUT, "out", [1])]


def open_streams(sent, state=None):
    return Streams(PIPES, os.getuid(), sent.append, json.loads(json.dumps(state or {})))


def feed(streams):
    while streams.input.can_write:
        streams.input.write()


def test_what_the_job_has_not_read_goes_along_with_its_end_and_is_acknowledged_once():
    sent = []
    old = open_streams(sent)
    for data in (b"one two", b" three", b""):
        old.obey(Frame(frames.INPUT, 0, data))
    feed(old)
    assert os.read(old.ends["in"], 4) == b"one "
    new = open_streams(sent, old.export())
    feed(new)
    assert os.read(new.ends["in"], 100) == b"two three"
    feed(new)
    assert os.read(new.ends["in"], 100) == b""
    assert sum(frames.COUNT.unpack(frame.data)[0] for frame in sent if frame.kind == frames.ACKNOWLEDGED) == 13


def test_output_waits_for_the_stand_in_also_after_a_move_which_takes_the_rest_along():
    sent = []
    old = open_streams(sent)
    while old.list_readable():
        os.write(old.ends["out"], bytes(4096))
        old.pass_output(1)
    os.write(old.ends["out"], b"rest")
    new = open_streams(sent, old.export())
    assert b"".join(frame.data for frame in sent) == bytes(frames.WINDOW) + b"rest"
    assert new.list_readable() == []
    new.obey(Frame(frames.ACKNOWLEDGED, 1, frames.COUNT.pack(5)))
    assert new.list_readable() == [1]


def test_an_output_whose_reader_has_gone_stays_broken():
    old = open_streams([])
    old.obey(Frame(frames.CLOSED, 1))
    new = open_streams([], old.export())
    assert new.outputs == {}
