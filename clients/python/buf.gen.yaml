# Used by run/generate, which puts .venv/bin first in PATH.
version: v2
plugins:
  # Messages.
  - protoc_builtin: python
    protoc_path: [python, -m, grpc_tools.protoc]
    out: src
  # Stubs for both blocking and asyncio channels.
  - local: [python, tools/protoc_gen_grpc_python.py]
    out: src
    strategy: all
  # Type annotations (.pyi) for the messages and stubs.
  - local: protoc-gen-mypy
    out: src
  - local: protoc-gen-mypy_grpc
    out: src
    # With abstract methods, every new RPC would be a type error in the users' servicers.
    opt: generate_concrete_servicer_stubs
