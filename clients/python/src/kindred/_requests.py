"""Builds request messages and applies the client's defaults."""

from __future__ import annotations

import os
from collections.abc import Iterable
from dataclasses import replace
from datetime import datetime, timedelta

from kindred import _wire
from kindred._checks import check, context_token
from kindred._settings import Settings
from kindred.options import Blind, ReadOptions, WriteOptions
from kindred.v1 import kv_pb2
from kindred.values import Context, ValueLike


class Requests:
    """Builds request messages. Each write gets a new request ID unless the caller provides one."""

    def __init__(self, settings: Settings) -> None:
        self._read = settings.read
        self._write = settings.write

    def write_options(self, write: WriteOptions | None) -> WriteOptions:
        """Returns the options of a call, or the client's defaults if the call has none."""
        if write is None:
            return self._write
        check("write", write)
        return write

    def get(self, bucket: str, key: str | bytes, read: ReadOptions | None) -> kv_pb2.GetRequest:
        name = _wire.key_message(bucket, _wire.key_bytes(key))
        options = self._read if read is None else read
        if options is None:
            return kv_pb2.GetRequest(key=name)
        return kv_pb2.GetRequest(key=name, options=_wire.read_options(options))

    def put(
        self,
        bucket: str,
        key: str | bytes,
        value: ValueLike,
        context: Context | str | None,
        blind: Blind | None,
        ttl: timedelta | float | None,
        expire_time: datetime | None,
        keep_expiry: bool,
        write: WriteOptions | None,
    ) -> kv_pb2.PutRequest:
        options = self.write_options(write)
        request = kv_pb2.PutRequest(
            key=_wire.key_message(bucket, _wire.key_bytes(key)),
            value=_wire.value_message(value),
            options=_wire.write_options(options, request_id(options)),
        )
        _wire.set_causality(request, context, blind)
        _wire.set_put_expiry(request, ttl, expire_time, keep_expiry)
        return request

    def delete(
        self,
        bucket: str,
        key: str | bytes,
        context: Context | str | None,
        blind: Blind | None,
        write: WriteOptions | None,
    ) -> kv_pb2.DeleteRequest:
        options = self.write_options(write)
        request = kv_pb2.DeleteRequest(
            key=_wire.key_message(bucket, _wire.key_bytes(key)),
            options=_wire.write_options(options, request_id(options)),
        )
        _wire.set_causality(request, context, blind)
        return request

    def touch(
        self,
        bucket: str,
        key: str | bytes,
        ttl: timedelta | float | None,
        expire_time: datetime | None,
        context: Context | str | None,
        write: WriteOptions | None,
    ) -> kv_pb2.TouchRequest:
        options = self.write_options(write)
        request = kv_pb2.TouchRequest(
            key=_wire.key_message(bucket, _wire.key_bytes(key)),
            context=b"" if context is None else context_token("context", context),
            options=_wire.write_options(options, request_id(options)),
        )
        _wire.set_touch_expiry(request, ttl, expire_time)
        return request

    def update(
        self,
        bucket: str,
        key: str | bytes,
        changes: Iterable[kv_pb2.Change],
        ttl: timedelta | float | None,
        write: WriteOptions | None,
        given_id: bytes | None = None,
    ) -> kv_pb2.UpdateRequest:
        # Ignore the ID in `write`, which all changes share. The server would treat them as retries.
        options = replace(self.write_options(write), request_id=given_id)
        return kv_pb2.UpdateRequest(
            key=_wire.key_message(bucket, _wire.key_bytes(key)),
            changes=changes,
            ttl=None if ttl is None else _wire.duration_message(ttl),
            options=_wire.write_options(options, request_id(options)),
        )

    def write_outcome(
        self, bucket: str, key: str | bytes, request_id: bytes, read: ReadOptions | None
    ) -> kv_pb2.GetWriteOutcomeRequest:
        options = self._read if read is None else read
        check("request_id", request_id)
        return kv_pb2.GetWriteOutcomeRequest(
            key=_wire.key_message(bucket, _wire.key_bytes(key)),
            request_id=request_id,
            options=None if options is None else _wire.read_options(options),
        )


def request_id(options: WriteOptions) -> bytes:
    if options.request_id is None:
        return os.urandom(_wire.REQUEST_ID_BYTES)
    check("request_id", options.request_id)
    return options.request_id
