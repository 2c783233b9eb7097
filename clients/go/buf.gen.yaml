# Used by run/generate, which runs buf from the repository root.
version: v2
managed:
  enabled: true
  override:
    - file_option: go_package_prefix
      value: github.com/kindred-db/kindred/clients/go/gen
plugins:
  # run/setup builds both plugins at the versions pinned in tools/go.mod.
  - local: clients/go/.bin/protoc-gen-go
    out: clients/go/gen
    opt: paths=source_relative
  - local: clients/go/.bin/protoc-gen-go-grpc
    out: clients/go/gen
    opt: paths=source_relative
