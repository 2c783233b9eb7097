version: v2
modules:
  - path: proto
lint:
  use:
    - STANDARD
    - COMMENTS
  ignore:
    - proto/google
    - proto/grpc
breaking:
  use:
    - FILE
    - FIELD_NO_DELETE_UNLESS_NUMBER_RESERVED
  ignore:
    - proto/google
    - proto/grpc
  # No program uses the protocol between nodes, so it may drop a field if it reserves the number.
  ignore_only:
    FIELD_NO_DELETE:
      - proto/kindred/peer
