"""Parses connection URLs and lists of endpoints."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable
from urllib.parse import parse_qs

from kindred._checks import wrong_type
from kindred.errors import InvalidRequestError

DEFAULT_PORT = 7400

_ENDPOINT = re.compile(r"(?P<host>\[[0-9A-Fa-f:.]+(%[\w.-]+)?\]|[\w.-]+)(:(?P<port>[0-9]{1,5}))?")
# gRPC resolves these targets itself. A host that happens to be named "dns" is followed only by a port.
_GRPC_TARGET = re.compile(r"(dns|unix|unix-abstract|ipv4|ipv6):(?![0-9]+\s*(,|$))")


_REGION_QUERY = re.compile(r"(.*://.*)\?((?:region|failover)=[\w.,-]+(?:&(?:region|failover)=[\w.,-]+)?)\s*")


def cut_regions(given: object) -> tuple[object, str | None, list[str]]:
    """Removes a URL's query if it sets only the region and the failover list, and returns those too."""
    text = given[0] if isinstance(given, list | tuple) and len(given) == 1 else given
    match = _REGION_QUERY.fullmatch(text) if isinstance(text, str) else None
    if match is None:
        return given, None, []
    query = {name: ",".join(values) for name, values in parse_qs(match[2]).items()}
    return match[1], query.get("region"), query["failover"].split(",") if "failover" in query else []


def parse_endpoints(given: object) -> tuple[list[str], bool]:
    """Returns the addresses, and True if a URL asks for TLS."""
    if isinstance(given, bytes) or not isinstance(given, Iterable):
        raise wrong_type("endpoints", 'a URL, "host:port" or a list of "host:port" strings', given)
    parsed = [_parse(text) for text in ([given] if isinstance(given, str) else given)]
    if len({secure for _, secure in parsed}) > 1:
        raise InvalidRequestError("endpoints mix kindreds:// with plaintext addresses; use a single URL")
    return [address for addresses, _ in parsed for address in addresses], any(tls for _, tls in parsed)


def _parse(text: object) -> tuple[list[str], bool]:
    if not isinstance(text, str):
        raise wrong_type("an endpoint", 'a "host:port" string', text)
    text = text.strip()
    if _GRPC_TARGET.match(text):
        return [text], False
    # These two messages don't quote the text, because it may contain a secret.
    if "@" in text:
        raise InvalidRequestError(
            "an endpoint can't contain a user name or password; use the token option or KINDRED_TOKEN"
        )
    scheme, is_url, hosts = text.partition("://")
    hosts = hosts.removesuffix("/") if is_url else text
    if re.search("[/?#]", hosts):
        raise InvalidRequestError(
            "a URL can't have a path or a query, except ?region=eu&failover=us; "
            "use kindred://host:port,host:port"
        )
    if is_url and scheme.lower() not in ("kindred", "kindreds"):
        raise InvalidRequestError(f"unknown URL scheme {scheme!r}; use kindred://, or kindreds:// for TLS")
    addresses = [_address(each.strip(), DEFAULT_PORT if is_url else 0) for each in hosts.split(",")]
    return addresses, bool(is_url) and scheme.lower() == "kindreds"


def _address(text: str, default_port: int) -> str:
    match = _ENDPOINT.fullmatch(text)
    port = int(match["port"] or default_port) if match else 0
    if match is None or not 0 < port < 2**16:
        raise InvalidRequestError(
            f'an endpoint must have the form "host:port", as in 127.0.0.1:7400 or [::1]:7400, got {text!r}'
        )
    return f"{match['host']}:{port}"


def is_loopback(address: str) -> bool:
    """Returns True if traffic to the address stays on this machine."""
    if _GRPC_TARGET.match(address):
        return address.startswith("unix")
    host = address.rpartition(":")[0].strip("[]").lower()
    try:
        return ipaddress.ip_address(host.removeprefix("::ffff:")).is_loopback
    except ValueError:
        return host.removesuffix(".") == "localhost"
