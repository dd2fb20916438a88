# Builds and tests the documentation site. Only release.yml deploys it.
name: Site

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  site:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    env:
      REPOSITORY_URL: ${{ github.server_url }}/${{ github.repository }}
      IMAGE_REGISTRY: ${{ vars.IMAGE_REGISTRY }}
      SITE_BASE: ${{ vars.SITE_BASE || format('/{0}/', github.event.repository.name) }}
      CHROMIUM: google-chrome
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: npm ci --ignore-scripts && npm ci --ignore-scripts --prefix scripts/site
      - run: npm run build --prefix scripts/site
      - run: npm test --prefix scripts/site
      - uses: actions/upload-pages-artifact@v3
        with:
          path: scripts/site/dist/html
          # A release can wait this long for its approval. The default is one day.
          retention-days: 30
