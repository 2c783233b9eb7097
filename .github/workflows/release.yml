name: release
on:
  push:
    tags: ['v[0-9]*']
  # A manual run tests a commit before it is tagged, and publishes nothing.
  workflow_dispatch:
permissions:
  contents: read
defaults:
  run:
    # Naming the shell enables pipefail.
    shell: bash
jobs:
  # The archive has the Node.js and the native modules of the machine that builds it, so the Dockerfile's first stage builds it here.
  build-arm64:
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Build the image
        run: |
          version=$(jq --raw-output .version package.json)
          docker build --pull --file deploy/Dockerfile --tag "kindred:$version" .
          docker save "kindred:$version" | gzip >"kindred-image-$version-arm64.tar.gz"
      - uses: actions/upload-artifact@v4
        with:
          name: image-arm64
          path: kindred-image-*.tar.gz
          if-no-files-found: error

  # Everything is built once, on its own runner without caches, so that no test or earlier run can affect it.
  build:
    needs: build-arm64
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Check that the tag matches the version
        if: github.event_name == 'push'
        run: |
          expected=v$(jq --raw-output .version package.json)
          if [[ $GITHUB_REF_NAME != "$expected" ]]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but the version in package.json requires $expected."
            exit 1
          fi
      - uses: ./.github/actions/toolchains
      - run: npm ci
      - run: npm run release
      - uses: actions/download-artifact@v4
        with:
          name: image-arm64
          path: release
      - name: Build the amd64 image from the archive
        run: |
          version=$(jq --raw-output .version package.json)
          docker build --pull --file deploy/Dockerfile --build-context archive=release --tag "kindred:$version" .
          cd release
          docker save "kindred:$version" | gzip >"kindred-image-$version-amd64.tar.gz"
          sha256sum "kindred-image-$version"-{amd64,arm64}.tar.gz >>SHA256SUMS
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: release
          if-no-files-found: error

  try:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    env:
      CI_CACHE: /tmp/kindred-ci
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - uses: actions/download-artifact@v4
        with:
          name: release
          path: release
      - run: npm ci
      - name: Try the packages with the sample programs
        run: tools/packaging/try
      - name: Try the archive in a minimal Debian root
        run: |
          .ci/install system-packages
          .ci/install guest
          sudo --preserve-env=CI_CACHE env "PATH=$PATH" npm run hosts -- archive --archive release/kindred-*-linux-x64.tar.gz
      - run: tools/packaging/publish --dry-run image chart npm typescript python go rust java

  try-image:
    needs: build
    strategy:
      fail-fast: false
      matrix:
        include:
          - { arch: amd64, runner: ubuntu-24.04 }
          - { arch: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: release
          path: release
      - run: docker load --input release/kindred-image-*-${{ matrix.arch }}.tar.gz
      - run: test/containers/compose-checks

  advisories:
    uses: ./.github/workflows/advisories.yml

  test:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        job: [checks, simulations, clients, compatibility, server, durability, operations, hosts, containers, benchmarks]
    steps:
      - uses: actions/checkout@v4
        with:
          # The compatibility checks read earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      # The tests of a full disk mount a file system, and the release run fails if it has to skip them.
      - run: |
          git config --global --add safe.directory "$PWD"
          sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/release ${{ matrix.job }}
      - uses: actions/upload-artifact@v4
        if: ${{ !cancelled() }}
        with:
          name: logs-${{ matrix.job }}
          path: .ci/logs
          include-hidden-files: true
          overwrite: true
      # Repeating the job replaces the artifact above, so this one preserves the evidence.
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: failure-${{ matrix.job }}-${{ github.run_attempt }}
          path: .ci/logs
          include-hidden-files: true

  # This job fails if a test ran in none of the other jobs.
  verify:
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - uses: actions/download-artifact@v4
        with:
          pattern: logs-*
          path: .ci/logs
          merge-multiple: true
      - run: .ci/release --verify

  # Only this job and the next one can sign and publish. They run neither Kindred nor its dependencies.
  publish:
    needs: [try, try-image, advisories, verify]
    if: github.event_name == 'push'
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      attestations: write
      contents: write
      id-token: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
          path: release
      - run: sha256sum --check SHA256SUMS
        working-directory: release
      - uses: actions/attest-build-provenance@v3
        id: provenance
        with:
          subject-path: release/*
      - name: Create the GitHub release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          PROVENANCE: ${{ steps.provenance.outputs.bundle-path }}
        run: |
          cp "$PROVENANCE" release/provenance.sigstore.json
          gh release create "$GITHUB_REF_NAME" release/* --verify-tag --title "Kindred ${GITHUB_REF_NAME#v}" \
            --notes "See the [changelog]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md)."

  # Each upload has its own job, so that a failed one can be repeated alone.
  registries:
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    environment: release
    permissions:
      contents: write
      id-token: write
      packages: write
    strategy:
      fail-fast: false
      matrix:
        include:
          - { part: image, secret: GITHUB_TOKEN }
          - { part: chart, secret: GITHUB_TOKEN }
          - { part: npm, secret: NPM_TOKEN }
          - { part: typescript, secret: NPM_TOKEN }
          - { part: python, secret: PYPI_TOKEN }
          - { part: go, secret: GITHUB_TOKEN }
          - { part: rust, secret: CRATES_TOKEN }
          - { part: java, secret: MAVEN_TOKEN }
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchains
        # Only the same version of Cargo packages the same bytes.
        if: matrix.part == 'rust'
      - uses: actions/download-artifact@v4
        with:
          name: release
          path: release
      - run: tools/packaging/publish --upload ${{ matrix.part }}
        env:
          TOKEN: ${{ secrets[matrix.secret] }}
          SIGNING_KEY: ${{ matrix.part == 'java' && secrets.MAVEN_SIGNING_KEY || '' }}
