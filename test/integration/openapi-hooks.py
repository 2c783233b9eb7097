"""Schemathesis hooks for openapi.test.ts. They supply what an OpenAPI 3.1 document can't express. No check is turned off."""

import re

import schemathesis
from schemathesis.openapi.checks import RejectedPositiveData

# A token is valid only if the cluster issued it.
TOKENS = ["Kindred-Context", "Last-Event-ID", "min-context", "resume"]
EXCLUSIVE = [("level", "replicas"), ("ttl", "keep-ttl"), ("ttl", "never"), ("If-Match", "If-None-Match")]

# A request that matches its schemas can still break one of these rules, so its rejection isn't a violation.
RULES = [
    # The rule involves several parameters.
    r"cannot be combined",
    r"which encoding=\w+ requires",
    r"^reverse: ",
    r"^range: cannot match any key",
    r"^fallback: ",
    r"^transaction: is empty",
    r"^(checks|writes)\[\d+\]: must have one of",
    r"is written twice",
    r"^whole-bucket: must be true",
    r"^(min-context|fallback): cannot be used with a history",
    # The rule depends on the bucket or on the stored data.
    r"^(level|replicas|durability|handoff|blind): (?!must be one of|must be a whole number)",
    r"^If-(None-)?Match: requires a bucket",
    r"^Idempotency-Key: .*different",
    r"^bucket: .*linearizable",
    r"^(at|to|key|written-before): .*(history|must be later)",
    r"^lease\S*: (?!must be an? |has an unknown)",
    # The rule applies to a decoded value, or to the position or number of changes in the body.
    r"^ttl: (?!must be a number with a unit)",
    r"^Kindred-Metadata: ",
    r"^(at|to|written-before): must be a (version or a )?time",
    r"^(checks|writes|get)\[\d+\]\S*\.(key|group|group_key|path)\S*: (?!must be an? )",
    r"^((checks|writes)\[\d+\]|lease)\.(atLeast|add|revision): must be a whole number from",
    r"^writes\[\d+\]\.ttl: (?!must be a number with a unit)",
    r"^changes\[\d+\]\S*: (must not be empty|is required to remove a field)",
    r"^changes\S*: has .* the limit is",
    r"(?s)^body.*: must contain a change",
    r"(?s)^body.*: must be a whole number from",
]


@schemathesis.hook
def before_call(context, case, kwargs):
    kwargs["hooks"] = {"response": end_watch}
    if case.meta is None or not case.meta.generation.mode.is_positive:
        return
    # Most generated requests would fail on a token, a bucket or a combination of parameters. Let valid ones reach the data.
    headers, query, path = case.headers or {}, case.query or {}, case.path_parameters
    path["bucket"] = [path["bucket"], "default", "strict"][len(path["bucket"]) % 3]
    for parameters in (headers, query):
        for name in TOKENS + [second for first, second in EXCLUSIVE if first in parameters]:
            parameters.pop(name, None)
    if not re.fullmatch("([0-9a-f]{4})*", path.get("key", "")):
        query.pop("encoding", None)
    # The coverage phase sends this value as valid, although it doesn't match the header's pattern.
    if headers.get("If-Match") == "0":
        headers["If-Match"] = '"0"'


def end_watch(response, **_):
    """A watch never ends, so keep its first chunk and close it."""
    if response.headers.get("Content-Type") == "text/event-stream" and response.request.method == "GET":
        response._content = next(response.iter_content(None))
        response.close()


@schemathesis.hook
def filter_failure(context, failure, case, response):
    if not isinstance(failure, RejectedPositiveData):
        return True
    # 412 is the correct response to a valid request whose condition is false.
    if response.status_code == 412:
        return False
    # A response to HEAD has no body that gives the reason. GET runs the same code and is checked.
    if case.method.upper() == "HEAD":
        return False
    detail = response.json()["detail"]
    return not any(re.search(rule, detail) for rule in RULES)
