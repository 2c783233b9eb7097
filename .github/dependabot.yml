# The advisories workflow watches the packages and Node.js. Dependabot keeps the workflows' actions current.
version: 2
updates:
  - package-ecosystem: github-actions
    directories: [/, /.github/actions/toolchains]
    schedule:
      interval: weekly
    groups:
      actions:
        patterns: ['*']
