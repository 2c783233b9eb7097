"""Schemathesis hooks for openapi.test.ts. They cover the two things that an OpenAPI 3.1 document can't express."""

import re

import schemathesis
from schemathesis.openapi.checks import RejectedPositiveData


@schemathesis.hook
def before_call(context, case, kwargs):
    kwargs["hooks"] = {"response": end_watch}


def end_watch(response, **_):
    """A watch never ends, so keep its first chunk and close it."""
    if response.headers.get("Content-Type") == "text/event-stream" and response.request.method == "GET":
        response._content = next(response.iter_content(None))
        response.close()


# A request that matches its schemas can still break one of these rules.
RULES = [
    # A token is valid only if the cluster issued it.
    r"^(Kindred-Context|min-context|resume): ",
    # The rule involves several parameters.
    r"cannot be combined",
    r"which encoding=\w+ requires",
]


@schemathesis.hook
def filter_failure(context, failure, case, response):
    if not isinstance(failure, RejectedPositiveData):
        return True
    # A response to HEAD has no body that gives the reason. GET runs the same code and is checked.
    if case.method.upper() == "HEAD":
        return False
    detail = response.json()["detail"]
    return not any(re.search(rule, detail) for rule in RULES)
