# Used by run/generate, which installs the pinned plugins into .plugins/. The generated code is not formatted.
version: v2
plugins:
  - local: clients/rust/.plugins/bin/protoc-gen-prost
    out: clients/rust/src/proto
    opt:
      - bytes=.
      - btree_map=.
  - local: clients/rust/.plugins/bin/protoc-gen-tonic
    out: clients/rust/src/proto
    opt:
      # Only the unit tests need the server code, for their fake nodes.
      - server_mod_attribute=.=#[cfg(test)]
