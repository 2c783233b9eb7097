# run/generate downloads the two generators and runs this template from the repository root.
version: v2
managed:
  enabled: true
  override:
    - file_option: java_package_prefix
      value: io
plugins:
  - protoc_builtin: java
    protoc_path: clients/java/.generators/protoc
    out: clients/java/protocol/src/main/java
  - local: clients/java/.generators/protoc-gen-grpc-java
    out: clients/java/protocol/src/main/java
    # Omit the date so that the generated files are reproducible.
    opt: "@generated=omit"
