"""Two people update the same cart concurrently, and neither update is lost."""

import sys

from kindred import Client, Conflict, Found

with Client(sys.argv[1:] or ["127.0.0.1:7400", "127.0.0.1:7401", "127.0.0.1:7402"]) as client:
    seen = client.put("default", "cart", "milk").context

    # Ann and Ben both start from the cart with milk. Neither sees the other's write.
    client.put("default", "cart", "milk, eggs", context=seen)
    client.put("default", "cart", "milk, bread", context=seen)

    match client.get("default", "cart"):
        case Conflict(versions, context):
            # A version without a value is a deletion.
            carts = sorted(version.value.data.decode() for version in versions if version.value is not None)
            print("conflict:", " | ".join(carts))
            items = sorted({item for cart in carts for item in cart.split(", ")})
            client.put("default", "cart", ", ".join(items), context=context)

    match client.get("default", "cart"):
        case Found(value):
            print("resolved:", value.data.decode())
