from typing import TypedDict

from kindred import Client, ConflictPolicy


class User(TypedDict):
    name: str
    visits: int


def visit(user: User | None) -> User:
    return {"name": "Ann", "visits": user["visits"] + 1 if user else 1}


with Client.from_env() as client:  # Or Client("kindred://127.0.0.1:7400").
    client.ensure_bucket("users", conflict_policy=ConflictPolicy.LINEARIZABLE)
    users = client.bucket("users", User)
    users.put("ann", {"name": "Ann", "visits": 0}, ttl=3600)
    users.update("ann", visit)
    print(users.get("ann"))
    print(users.get("ben"))
