"""Stores JSON with a TTL, reads it back, reads two keys in order, and deletes a prefix."""

from kindred import Client

with Client.from_env() as client:
    users = client.bucket("default")
    users.put("user:1", {"name": "Ann"}, ttl=60)
    print(users.get("user:1"))
    print(users.get_many(["user:1", "user:2"]))
    users.delete_prefix("user:")
