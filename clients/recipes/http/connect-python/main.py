"""Resolves a conflict with the official Connect client, which compresses its requests with gzip by default."""

import sys

from connectrpc.errors import ConnectError
from gen.kindred.v1.kv_connect import KeyValueServiceClientSync
from gen.kindred.v1.kv_pb import GetRequest, PutRequest, ScanRequest
from gen.kindred.v1.types_pb import ErrorDetail, Key, KeyRange, Value
from protobuf import Oneof

PREFIX = b"connect-python/"
KEY = Key(bucket="default", key=PREFIX + b"cart")
client = KeyValueServiceClientSync(sys.argv[1])


def put(text, context=None):
    causality = Oneof("context", context) if context else None
    return client.put(PutRequest(key=KEY, value=Value(data=text.encode()), causality=causality)).context


def get():
    response = client.get(GetRequest(key=KEY))
    return sorted(version.body.value.data.decode() for version in response.versions), response.context


# Two writes with the same context are concurrent, so Kindred keeps both.
context = put("milk")
put("milk,eggs", context)
put("milk,bread", context)

siblings, context = get()
print("siblings:", *siblings)
items = {item for sibling in siblings for item in sibling.split(",")}
put(",".join(sorted(items)), context)
merged, _ = get()
print("merged:", *merged)

for page in client.scan(ScanRequest(range=KeyRange(bucket="default", prefix=PREFIX))):
    for row in page.rows:
        print("key:", row.key.key.decode())

try:
    client.put(PutRequest(key=Key(bucket="missing", key=KEY.key), value=Value()))
except ConnectError as error:
    detail = ErrorDetail.from_binary(error.details[0].message_bytes)
    print("error:", detail.reason.name, detail.write_outcome.name)
