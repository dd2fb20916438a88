# The cooldown gives others time to find a broken or malicious release. It does not delay security
# updates. The clients in test/interop/clients are updated by hand, with docs/reference/compatibility.md,
# and the Go modules of test/checkers together with the release of etcd that the tests use.
version: 2
updates:
  - package-ecosystem: npm
    directory: /
    schedule: { interval: weekly }
    cooldown: { default-days: 7 }
    groups:
      production:
        dependency-type: production
        update-types: [minor, patch]
      development:
        dependency-type: development
        update-types: [minor, patch]
    ignore:
      # The types must be those of the oldest supported Node.js.
      - dependency-name: '@types/node'
        update-types: ['version-update:semver-major']
      # The linters need the API of version 6.
      - dependency-name: typescript
        update-types: ['version-update:semver-major']

  - package-ecosystem: npm
    directory: /scripts/site
    schedule: { interval: monthly }
    cooldown: { default-days: 7 }
    groups:
      site:
        patterns: ['*']

  - package-ecosystem: github-actions
    directory: /
    schedule: { interval: monthly }
    cooldown: { default-days: 7 }
    groups:
      actions:
        patterns: ['*']

  - package-ecosystem: docker
    directory: /
    schedule: { interval: monthly }
    cooldown: { default-days: 7 }
