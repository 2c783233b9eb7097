"""Measures the client's overhead compared with the raw stub, and the gain from pipelining."""
