name: release
on:
  push:
    tags: ['v[0-9]*']
permissions:
  contents: read
jobs:
  # The packages are built on their own runner without caches, so that no test or earlier run can affect them.
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Check that the tag matches the version
        run: |
          expected=v$(jq --raw-output .version package.json)
          if [[ $GITHUB_REF_NAME != "$expected" ]]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but the version in package.json requires $expected."
            exit 1
          fi
      - uses: ./.github/actions/toolchains
      - run: npm ci
      - run: npm run release
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: release
          if-no-files-found: error

  test:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 180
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
          sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/release
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs-${{ github.run_attempt }}
          path: .ci/logs
          include-hidden-files: true

  # Only this job can sign and publish, and it runs no code from the project or its dependencies.
  publish:
    needs: [build, test]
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
