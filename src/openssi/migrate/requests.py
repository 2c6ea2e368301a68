"""Requests and their answers, between a client and a job's home, and between home and a keeper."""

from __future__ import annotations

import traceback
from collections.abc import Callable, Mapping
from typing import Any

from openssi.core.errors import Error
from openssi.migrate import frames
from openssi.migrate.frames import Frame


def pack_request(method: str, **arguments: Any) -> Frame:
    """Return the frame that calls ``method``."""
    return frames.pack_json(frames.REQUEST, {"method": method, "arguments": arguments})


def pack_refusal(message: str, hint: str = "") -> Frame:
    """Return the frame for an Error."""
    return frames.pack_json(frames.REFUSAL, [message, hint])


def answer_request(frame: Frame, methods: Mapping[str, Callable[..., Any]], send: Callable[[Frame], None]) -> bool:
    """Call the one of ``methods`` that ``frame`` asks for, and send its result or its error; return False for an error."""
    try:
        request = frame.value
        send(frames.pack_json(frames.ANSWER, methods[request["method"]](**request["arguments"])))
        return True
    except Error as problem:
        send(pack_refusal(problem.message, problem.hint))
    except OSError as problem:
        send(pack_refusal(f"{problem.filename or 'system call'}: {problem.strerror}"))
    except Exception as problem:  # a bug or a wrong request must leave no job frozen
        traceback.print_exc()
        send(pack_refusal(f"{type(problem).__name__}: {problem}", "see the journal"))
    return False


def read_answer(frame: Frame) -> Any:
    """Return the result in ``frame``; Error if it is a refusal."""
    if frame.kind == frames.REFUSAL:
        message, hint = frame.value
        raise Error(message, hint=hint)
    return frame.value
