"""Translates the BoringSSL and operating system errors that gRPC reports into readable messages."""

from __future__ import annotations

import re
from dataclasses import dataclass
from datetime import datetime, timezone

# gRPC reports these errors when it has no connection for a call, so no part of the request was sent.
_NEVER_SENT = re.compile("failed to connect to all addresses|empty address list|DNS resolution failed")

_CERTIFICATE = "the certificate of the node"

# Configuration errors that an operator must fix.
_MISCONFIGURATIONS = (
    (
        "http1\\.x server|Expected SETTINGS frame",
        "the port doesn't serve gRPC, and may be a node's HTTP port: use the client port (7400 by default)",
    ),
    (
        "WRONG_VERSION_NUMBER|HTTP_REQUEST|PACKET_LENGTH_TOO_LONG",
        "the port uses plaintext instead of TLS: use kindred:// without TLS settings, "
        "or enable TLS on the node",
    ),
    (
        "unable to get (local )?issuer certificate|unable to verify the first certificate"
        "|self.signed certificate|certificate signature failure",
        f"{_CERTIFICATE} is signed by an untrusted certificate authority: set ca to the cluster's CA",
    ),
    ("certificate has expired", f"{_CERTIFICATE} has expired, or its CA has expired"),
    (
        "certificate is not yet valid",
        f"{_CERTIFICATE} is not valid yet, or its CA is not valid yet: compare the clocks",
    ),
    (
        "Hostname Verification Check failed",
        f"{_CERTIFICATE} is for another host: connect to a host that the certificate lists",
    ),
    (
        "unsupported certificate purpose",
        f"{_CERTIFICATE} was issued for another purpose, such as client authentication",
    ),
)
_OTHER_CAUSES = (
    ("Connection refused", "connection refused"),
    ("DNS resolution failed", "the host name cannot be resolved"),
)
_TIME_RELATED = re.compile("expired|not yet valid")
# The boilerplate that gRPC puts before the actual cause.
_PREAMBLE = re.compile(r"^failed to connect to all addresses; last error: (\w+: )?(ipv[46]:\S+: )?")


@dataclass(frozen=True, slots=True)
class NoConnection:
    """The reason why an endpoint is unreachable."""

    text: str
    misconfigured: bool = False
    """True if an operator must fix a certificate, a clock or the client's settings."""

    def message(self, endpoint: str) -> str:
        return f"no connection to {endpoint}: {self.text}"


def no_connection(details: str) -> NoConnection | None:
    """Parses the details of an UNAVAILABLE error. Returns None unless the client failed to connect."""
    if _NEVER_SENT.search(details) is None:
        return None
    for words, text in _MISCONFIGURATIONS:
        if re.search(words, details):
            clock = f"{datetime.now(timezone.utc):%Y-%m-%dT%H:%M:%SZ}"
            more = f" (the local clock reads {clock})" if _TIME_RELATED.search(words) else ""
            return NoConnection(text + more, misconfigured=True)
    for words, text in _OTHER_CAUSES:
        if words in details:
            return NoConnection(text)
    return NoConnection(_PREAMBLE.sub("", details))
