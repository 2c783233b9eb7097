# tools/build-console.ts runs this template from the repository root.
version: v2
clean: true
plugins:
  - local: node_modules/.bin/protoc-gen-es
    out: console/src/gen
    opt:
      - target=ts
      - import_extension=ts
      - erasable_syntax=true
