"""Tests that an update through a codec keeps the JSON that the codec doesn't know."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import asdict, dataclass, field
from typing import Any

import pytest
from both_clients import MakeClient, awaited

import kindred
from kindred._unknown_fields import LossError, keep_unknown
from kindred.testing import TestServer


@dataclass
class Item:
    name: str


@dataclass
class Order:
    items: list[Item] = field(default_factory=list)
    colors: list[str] = field(default_factory=list)
    paid: bool = False


def decode(data: bytes) -> Order:
    """Drops unknown fields, reads an unknown color as "other", and accepts an old name for `paid`."""
    tree = json.loads(data)
    colors = [each if each in ("red", "blue") else "other" for each in tree.get("colors", [])]
    return Order(
        [Item(each["name"]) for each in tree.get("items", [])],
        colors,
        tree.get("settled", tree.get("paid", False)),
    )


def encode(order: Order) -> bytes:
    return json.dumps(asdict(order)).encode()


def updated(stored: dict[str, Any], change: Callable[[Order], object]) -> Any:
    data = json.dumps(stored).encode()
    change(order := decode(data))
    return json.loads(keep_unknown(encode(order), [data], decode, encode))


TEA, BIG_TEA, MILK = (
    {"name": "tea", "size": 1},
    {"name": "tea", "size": 2},
    {"name": "milk", "fat": {"percent": 3}},
)


def test_keeps_the_unknown_fields_of_an_object_that_the_codec_omits_while_it_is_empty() -> None:
    def encode_limit(limit: int) -> bytes:
        return json.dumps({"options": {"limit": limit}} if limit else {}).encode()

    def decode_limit(data: bytes) -> Any:
        return json.loads(data).get("options", {}).get("limit", 0)

    kept = keep_unknown(encode_limit(5), [b'{"options":{"color":"red"}}'], decode_limit, encode_limit)
    assert json.loads(kept) == {"options": {"limit": 5, "color": "red"}}


def rename(order: Order) -> None:
    order.items[0].name = "coffee"


@pytest.mark.parametrize(
    ("stored", "change", "wanted"),
    [
        ([TEA, MILK], lambda order: order.items.reverse(), [MILK, TEA]),
        ([TEA, MILK], lambda order: order.items.pop(0), [MILK]),
        ([TEA], lambda order: order.items.insert(0, Item("jam")), [{"name": "jam"}, TEA]),
        ([TEA, BIG_TEA], rename, [{"name": "coffee", "size": 1}, BIG_TEA]),
    ],
)
def test_items_keep_their_unknown_fields(stored: Any, change: Any, wanted: Any) -> None:
    assert updated({"items": stored}, change)["items"] == wanted


@pytest.mark.parametrize(
    ("stored", "change"),
    [
        ([TEA], lambda order: setattr(order, "items", [Item("coffee"), Item("jam")])),
        ([TEA, MILK], lambda order: setattr(order, "items", [Item("milk"), Item("jam")])),
        ([TEA, BIG_TEA], lambda order: order.items.pop(0)),
    ],
)
def test_fails_instead_of_guessing(stored: Any, change: Any) -> None:
    with pytest.raises(LossError, match=r"\$\.items\["):
        updated({"items": stored}, change)


def test_keeps_an_unknown_enum_value() -> None:
    assert updated({"colors": ["pink"]}, lambda order: order.colors.append("red"))["colors"] == [
        "pink",
        "red",
    ]


def test_drops_an_alias_that_would_undo_the_change() -> None:
    result = updated({"settled": False, "more": 1}, lambda order: setattr(order, "paid", True))
    assert result == {"items": [], "colors": [], "paid": True, "more": 1}


def test_does_not_mistake_another_siblings_item_for_an_edit() -> None:
    siblings = [json.dumps(each).encode() for each in ({"items": [TEA], "paid": True}, {"items": [MILK]})]
    merged = keep_unknown(encode(Order([Item("milk")], [], True)), siblings, decode, encode)
    assert json.loads(merged)["items"] == [MILK]


async def test_update_keeps_unknown_fields_and_digits(
    kindred_shared_server: TestServer, make_client: MakeClient
) -> None:
    client = make_client(kindred_shared_server.endpoint, timeout=60)
    orders = client.bucket("default", codec=kindred.Codec(encode, decode))
    await awaited(client.put("default", "order", '{"items":[{"name":"tea","kg":0.12345678901234567890123}]}'))
    await awaited(orders.update("order", lambda order: Order(order.items, paid=True)))
    with pytest.raises(kindred.KindredError, match="without losing data") as raised:
        await awaited(orders.update("order", lambda _: Order([Item("a"), Item("b")])))
    assert raised.value.outcome is kindred.Outcome.NOT_APPLIED
    stored = (await awaited(client.get("default", "order"))).value.text
    assert stored == '{"items":[{"name":"tea","kg":0.12345678901234567890123}],"colors":[],"paid":true}'
