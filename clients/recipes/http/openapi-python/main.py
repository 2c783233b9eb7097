"""Resolves a conflict with a client that openapi-python-client generates from /v1/openapi.json."""

import sys
from io import BytesIO

from kindred_client import Client
from kindred_client.api.default import get_key, list_keys, put_key
from kindred_client.models import GetKeyOnConflict, KeyState
from kindred_client.types import UNSET, File

PREFIX = "openapi-python/"
KEY = PREFIX + "cart"
client = Client(base_url=sys.argv[1], raise_on_unexpected_status=True)


def put(text, context=UNSET):
    body = File(BytesIO(text.encode()))
    response = put_key.sync_detailed("default", KEY, client=client, body=body, kindred_context=context)
    if response.status_code != 204:
        raise RuntimeError(response.parsed.detail)
    return response.headers["Kindred-Context"]


# Two writes with the same context are concurrent, so Kindred keeps both.
context = put("milk")
put("milk,eggs", context)
put("milk,bread", context)

conflict = get_key.sync("default", KEY, client=client, on_conflict=GetKeyOnConflict.ALL)
if isinstance(conflict, KeyState):
    siblings = sorted(version.value for version in conflict.versions)
    print("siblings:", *siblings)
    items = {item for sibling in siblings for item in sibling.split(",")}
    put(",".join(sorted(items)), conflict.context)
print("merged:", get_key.sync("default", KEY, client=client).payload.read().decode())

resume = UNSET
while True:
    page = list_keys.sync("default", client=client, prefix=PREFIX, resume=resume)
    for row in page.keys:
        print("key:", row.key)
    resume = page.resume
    if not resume:
        break

problem = put_key.sync("missing", KEY, client=client, body=File(BytesIO(b"milk")))
print("error:", problem.reason, problem.outcome)
