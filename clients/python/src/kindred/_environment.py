"""Reads the environment variables that the `kindred` command also reads."""

from __future__ import annotations

import os
import re
import ssl
from contextlib import suppress
from pathlib import Path

from kindred._address import DEFAULT_PORT
from kindred._settings import Token
from kindred.errors import InvalidRequestError
from kindred.options import Tls


def endpoints() -> str:
    given = os.environ.get("KINDRED_ENDPOINT")
    if not given and os.environ.get("KINDRED_CLUSTER"):
        raise InvalidRequestError(
            "KINDRED_CLUSTER is set, but only the kindred command reads clusters.yaml; set KINDRED_ENDPOINT"
        )
    return given or f"127.0.0.1:{DEFAULT_PORT}"


def tls() -> Tls | None:
    ca, certificate, key = (os.environ.get(name) for name in ("KINDRED_CA", "KINDRED_CERT", "KINDRED_KEY"))
    if not (ca or certificate or key):
        return None
    if bool(certificate) != bool(key):
        raise InvalidRequestError("KINDRED_CERT and KINDRED_KEY must be set together")
    return Tls(
        _pem("KINDRED_CA", ca) if ca and ca != "system" else system_cas(),
        _pem("KINDRED_CERT", certificate) if certificate else None,
        _pem("KINDRED_KEY", key) if key else None,
    )


def token() -> Token | None:
    given = os.environ.get("KINDRED_TOKEN")
    if not given:
        return None
    if given.startswith("@"):
        return _TokenFile(given[1:])
    if os.path.isfile(given):
        raise InvalidRequestError(f"KINDRED_TOKEN names a file; to read the token from it, use @{given}")
    return _valid_token(given, "KINDRED_TOKEN")


def system_cas() -> bytes | None:
    """Returns the system's CA bundle. None selects the bundle that comes with gRPC."""
    path = ssl.get_default_verify_paths().cafile
    return Path(path).read_bytes() if path else None


class _TokenFile:
    """Returns the token in a file. Rereads the file when it changes, because token files are rotated."""

    def __init__(self, path: str) -> None:
        self._path = os.path.expanduser(path)
        self._version = self._current_version()
        self._token = self._read()

    def __call__(self) -> str:
        version = self._current_version()
        if version is not None and version != self._version:
            # The file may be briefly empty during a rotation. Keep the previous token in that case.
            with suppress(InvalidRequestError):
                self._token, self._version = self._read(), version
        return self._token

    def _read(self) -> str:
        return _valid_token(_text("KINDRED_TOKEN", self._path), f"KINDRED_TOKEN: {self._path}")

    def _current_version(self) -> tuple[int, int, int] | None:
        """Returns None for a missing file, and for a pipe, which can be read only once."""
        with suppress(OSError):
            if os.path.isfile(self._path):
                stats = os.stat(self._path)
                return stats.st_ino, stats.st_size, stats.st_ctime_ns
        return None


def _valid_token(text: str, source: str) -> str:
    text = text.removeprefix("\ufeff").strip()
    if not re.fullmatch("[!-~]+", text):
        raise InvalidRequestError(f"{source} must contain one token of printable ASCII without spaces")
    return text


def _pem(variable: str, path: str) -> bytes:
    text = _text(variable, path)
    if "-----BEGIN " not in text:
        raise InvalidRequestError(f"{variable}: {path} is not in PEM format")
    return text.encode()


def _text(variable: str, path: str) -> str:
    try:
        return Path(os.path.expanduser(path)).read_text("utf-8-sig", errors="replace")
    except OSError as error:
        # The variable may hold a private key instead of a path, so don't quote it in that case.
        shown = "its value, which must be a path" if "-----BEGIN" in path else path
        raise InvalidRequestError(f"{variable}: cannot read {shown}: {error.strerror}") from None
