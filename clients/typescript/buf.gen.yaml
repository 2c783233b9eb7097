# Used by run/generate from the repository root. The options match the root's buf.gen.yaml, which explains them.
version: v2
plugins:
  - local: node_modules/.bin/protoc-gen-ts_proto
    out: src/gen
    # Brings in google/protobuf/{any,duration,timestamp}, which the generated code imports.
    include_imports: true
    include_wkt: true
    opt:
      - outputServices=nice-grpc
      - outputServices=generic-definitions
      # Numbers on the wire stay below 2^53. The decoder rejects larger ones.
      - forceLong=number
      # User counters can be larger, so their fields are annotated to decode as strings.
      - useJsTypeOverride=true
      - enumsAsLiterals=true
      - oneof=unions-value
      - useDate=false
      - useExactTypes=false
      - importSuffix=.ts
