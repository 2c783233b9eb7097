"""The messages, enums and gRPC stubs that are generated from proto/kindred/v1."""
