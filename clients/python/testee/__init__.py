"""The client under test in the conformance suite. It exchanges JSON lines over stdin and stdout."""
