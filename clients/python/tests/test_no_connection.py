"""Tests the messages for unreachable endpoints. clients/conformance tests them with real gRPC errors."""

from __future__ import annotations

import grpc
import pytest

from kindred._attempts import Attempts
from kindred._failure import Failure
from kindred._no_connection import no_connection

_LAST = "failed to connect to all addresses; last error: UNKNOWN: ipv4:127.0.0.1:7400: "
_VERIFY = f"{_LAST}Tls handshake failed (TSI_PROTOCOL_FAILURE): SSL_ERROR_SSL: CERTIFICATE_VERIFY_FAILED: "


@pytest.mark.parametrize(
    ("details", "text", "misconfigured"),
    [
        (
            f"{_LAST}SSL routines:OPENSSL_internal:WRONG_VERSION_NUMBER: OK",
            "the port uses plaintext",
            True,
        ),
        (f"{_VERIFY}unable to get local issuer certificate: OK", "untrusted certificate authority", True),
        (
            f"{_VERIFY}self signed certificate in certificate chain: OK",
            "untrusted certificate authority",
            True,
        ),
        (
            f"{_VERIFY}certificate has expired: OK",
            "has expired, or its CA has expired (the local clock",
            True,
        ),
        (f"{_VERIFY}certificate is not yet valid: OK", "compare the clocks (the local clock reads 20", True),
        (f"{_LAST}Hostname Verification Check failed.", "is for another host", True),
        (f"{_VERIFY}unsupported certificate purpose: OK", "was issued for another purpose", True),
        (f"{_LAST}Failed to connect to remote host: Connection refused", "connection refused", False),
        ("DNS resolution failed for nowhere:7400: C-ares status", "host name cannot be resolved", False),
        (f"{_LAST}No route to host", "No route to host", False),
    ],
)
def test_message_names_the_cause(details: str, text: str, misconfigured: bool) -> None:
    found = no_connection(details)
    assert found is not None
    assert text in found.text
    assert found.misconfigured is misconfigured


def test_broken_connection_is_not_a_connect_failure() -> None:
    assert no_connection("Socket closed") is None


def test_reports_a_misconfiguration_in_preference_to_down_nodes() -> None:
    attempts = Attempts(3, 60.0, write=True, request_id=b"id")
    for endpoint, details in (
        ("a:1", f"{_LAST}Connection refused"),
        ("b:1", f"{_VERIFY}certificate has expired: OK"),
        ("c:1", f"{_LAST}Connection refused"),
    ):
        why = no_connection(details)
        failure = Failure(grpc.StatusCode.UNAVAILABLE, details, sent=False, no_connection=why)
        attempts.failed(failure, endpoint, 0.0, 0.0)
    assert attempts.error().message.startswith(
        "no connection to b:1: the certificate of the node has expired"
    )
