# Test each push, and run the long tests each week; on a tag vVERSION also build twice, sign what both builds have in common, and publish it.
# Each week the jobs of a tag also renew what is published, or it would expire. GitHub stops the schedule of a public repository after 60 days
# without a commit.
#
# To publish: in openssi.toml a [[publish]] table named "site" and [signing] keyring; in the settings of the repository
#   - a ruleset that protects the tags v*: who may push one may ask for a signature
#   - an environment "signing" with the secrets OPENSSI_SIGNING_KEY and OPENSSI_SIGNING_PASSPHRASE, for the tags v* and the default branch
#     alone, and with reviewers: nothing is signed before one of them has approved. One approved renewal in four weeks is enough
#   - an environment "target" with the secrets of the target, for the same refs alone: see .ci/release
# No other job gets a secret. Versions of packages that stay public: keep in openssi.toml.
#
# Any job of a run can replace an artifact of another one, but not its outputs. Each job of a tag says there which files it leaves, and the
# next one takes no others: an attacker in one of the two builds can only make the release fail.
name: ci

on:
  push:
    branches: ["**"]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 1 * * 6"

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }} # a push does not cancel the long tests
  cancel-in-progress: ${{ github.ref_type != 'tag' }}

env:
  DEBIAN_FRONTEND: noninteractive
  XDG_CACHE_HOME: ${{ github.workspace }}/out/cache

jobs:
  test:
    name: test
    if: github.event_name != 'schedule'
    strategy:
      fail-fast: false
      matrix:
        image:
          - debian:12@sha256:813017f3d62be4b5891a7acca6a01bdcd4b8513daa81b1ab99d3a50385b26931
          - debian:13@sha256:34cd9e9fd437c0a095ec39cb2e73422c9f30821b0d0848ed74fd0d43bae4d958
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: ${{ matrix.image }}
      options: --privileged # chroots, namespaces and /dev/kvm
    steps:
      - name: git, for a checkout that belongs to another user
        run: |
          apt-get -q -o APT::Update::Error-Mode=any update
          apt-get -q -y install --no-install-recommends git ca-certificates
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
          fetch-depth: 0 # tests run the code of earlier releases
      - uses: actions/cache@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5 # zizmor: ignore[cache-poisoning] on a tag nothing is taken from it
        with:
          path: out/cache
          key: cache-${{ matrix.image }}-${{ github.sha }}
          restore-keys: cache-${{ matrix.image }}-
          lookup-only: ${{ github.ref_type == 'tag' }}
      - name: Check the machine
        run: ./inv doctor
      - name: Lint and tests
        run: .ci/run

  exhaustive: # over six hours without KVM, one file after the other
    name: exhaustive
    if: github.event_name == 'schedule'
    strategy:
      fail-fast: false
      matrix:
        image:
          - debian:12@sha256:813017f3d62be4b5891a7acca6a01bdcd4b8513daa81b1ab99d3a50385b26931
          - debian:13@sha256:34cd9e9fd437c0a095ec39cb2e73422c9f30821b0d0848ed74fd0d43bae4d958
        shard: [1/3, 2/3, 3/3]
    runs-on: ubuntu-latest
    timeout-minutes: 300
    container:
      image: ${{ matrix.image }}
      options: --privileged
    steps:
      - name: git, for a checkout that belongs to another user
        run: |
          apt-get -q -o APT::Update::Error-Mode=any update
          apt-get -q -y install --no-install-recommends git ca-certificates
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
          fetch-depth: 0 # tests run the code of earlier releases
      - uses: actions/cache/restore@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5 # zizmor: ignore[cache-poisoning] it never runs on a tag
        with:
          path: out/cache
          key: cache-${{ matrix.image }}-${{ github.sha }}
          restore-keys: cache-${{ matrix.image }}-
      - name: Lint, and a share of the tests with their variants
        run: .ci/run --exhaustive --shard "$SHARD"
        env:
          SHARD: ${{ matrix.shard }}

  failover: # over ten hours without KVM, about two for one file; GitHub ends a job after six
    name: failover
    if: github.event_name == 'schedule'
    strategy:
      fail-fast: false
      matrix:
        image:
          - debian:13@sha256:34cd9e9fd437c0a095ec39cb2e73422c9f30821b0d0848ed74fd0d43bae4d958
        shard: [1/8, 2/8, 3/8, 4/8, 5/8, 6/8, 7/8, 8/8]
    runs-on: ubuntu-latest
    timeout-minutes: 350
    container:
      image: ${{ matrix.image }}
      options: --privileged
    steps:
      - name: git, for a checkout that belongs to another user
        run: |
          apt-get -q -o APT::Update::Error-Mode=any update
          apt-get -q -y install --no-install-recommends git ca-certificates
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
          fetch-depth: 0 # tests run the code of earlier releases
      - uses: actions/cache/restore@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5 # zizmor: ignore[cache-poisoning] it never runs on a tag
        with:
          path: out/cache
          key: cache-${{ matrix.image }}-${{ github.sha }}
          restore-keys: cache-${{ matrix.image }}-
      - name: A share of the tests of root failover
        run: .ci/run --only failover --shard "$SHARD"
        env:
          SHARD: ${{ matrix.shard }}

  trial:
    name: trial
    if: github.ref_type != 'tag' && github.event_name != 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container:
      image: debian:13@sha256:34cd9e9fd437c0a095ec39cb2e73422c9f30821b0d0848ed74fd0d43bae4d958
      options: --privileged
    steps:
      - name: git, for a checkout that belongs to another user
        run: |
          apt-get -q -o APT::Update::Error-Mode=any update
          apt-get -q -y install --no-install-recommends git ca-certificates
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - uses: actions/cache@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5 # zizmor: ignore[cache-poisoning] it never runs on a tag
        with:
          path: out/cache
          key: trial-${{ github.sha }}
          restore-keys: trial-
      - name: Build the repository, signed by a development key
        run: ./inv build-repo --strict --development-key
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with:
          name: repository
          path: out/repo
          retention-days: 14

  # From here on without a cache: what is signed comes from this checkout and Debian's signed archive alone.
  pull:
    name: pull
    if: startsWith(github.ref, 'refs/tags/v') || github.event_name == 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 30
    environment: target
    outputs:
      sha256: ${{ steps.release.outputs.sha256 }}
    container: debian:13@sha256:34cd9e9fd437c0a095ec39cb2e73422c9f30821b0d0848ed74fd0d43bae4d958
    steps:
      - name: git, for a checkout that belongs to another user
        run: |
          apt-get -q -o APT::Update::Error-Mode=any update
          apt-get -q -y install --no-install-recommends git ca-certificates
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - name: Install what the next step needs, without a secret
        if: github.event_name != 'schedule' || hashFiles('packaging/published.toml') != ''
        run: ./inv --install-only pull --from site
      - name: Download the published repository
        if: github.event_name != 'schedule' || hashFiles('packaging/published.toml') != ''
        id: release
        run: .ci/release pull site
        env:
          OPENSSI_SSH_KEY: ${{ secrets.OPENSSI_SSH_KEY }}
          OPENSSI_SSH_KNOWN_HOSTS: ${{ vars.OPENSSI_SSH_KNOWN_HOSTS }}
          AWS_ACCESS_KEY_ID: ${{ secrets.AWS_ACCESS_KEY_ID }}
          AWS_SECRET_ACCESS_KEY: ${{ secrets.AWS_SECRET_ACCESS_KEY }}
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with:
          name: pull
          path: out/job

  build:
    name: build
    needs: pull
    if: needs.pull.outputs.sha256 != '' # else nothing was ever published
    runs-on: ubuntu-latest
    timeout-minutes: 60
    outputs:
      sha256: ${{ steps.release.outputs.sha256 }}
    container:
      image: debian:13@sha256:34cd9e9fd437c0a095ec39cb2e73422c9f30821b0d0848ed74fd0d43bae4d958
      options: --privileged
    steps:
      - name: git, for a checkout that belongs to another user
        run: |
          apt-get -q -o APT::Update::Error-Mode=any update
          apt-get -q -y install --no-install-recommends git ca-certificates
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: pull
          path: out/job
      - name: Build without a secret
        id: release
        run: .ci/release build
        env:
          PULL_SHA256: ${{ needs.pull.outputs.sha256 }}
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with:
          name: build
          path: out/job

  rebuild: # the same on another machine
    name: rebuild
    needs: pull
    if: needs.pull.outputs.sha256 != '' # else nothing was ever published
    runs-on: ubuntu-latest
    timeout-minutes: 60
    outputs:
      sha256: ${{ steps.release.outputs.sha256 }}
    container:
      image: debian:13@sha256:34cd9e9fd437c0a095ec39cb2e73422c9f30821b0d0848ed74fd0d43bae4d958
      options: --privileged
    steps:
      - name: git, for a checkout that belongs to another user
        run: |
          apt-get -q -o APT::Update::Error-Mode=any update
          apt-get -q -y install --no-install-recommends git ca-certificates
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: pull
          path: out/job
      - name: Build without a secret
        id: release
        run: .ci/release rebuild
        env:
          PULL_SHA256: ${{ needs.pull.outputs.sha256 }}
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with:
          name: rebuild
          path: out/job

  sign:
    name: sign
    needs: [test, build, rebuild]
    if: >-
      !cancelled() && needs.build.result == 'success' && needs.rebuild.result == 'success'
      && (needs.test.result == 'success' || github.event_name == 'schedule')
    runs-on: ubuntu-latest
    timeout-minutes: 15
    environment: signing
    outputs:
      sha256: ${{ steps.release.outputs.sha256 }}
    container:
      image: debian:13@sha256:34cd9e9fd437c0a095ec39cb2e73422c9f30821b0d0848ed74fd0d43bae4d958
      options: --cap-add SYS_ADMIN # to sign without a network
    steps:
      - name: git, for a checkout that belongs to another user
        run: |
          apt-get -q -o APT::Update::Error-Mode=any update
          apt-get -q -y install --no-install-recommends git ca-certificates
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - name: Debian's python3 and GnuPG are all that it needs
        run: apt-get -q -y install --no-install-recommends python3 gpg gpg-agent gpgv
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: build
          path: out/job
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: rebuild
          path: out/job
      - name: Compare both builds, and sign
        id: release
        run: .ci/release sign
        env:
          BUILD_SHA256: ${{ needs.build.outputs.sha256 }}
          REBUILD_SHA256: ${{ needs.rebuild.outputs.sha256 }}
          OPENSSI_SIGNING_KEY: ${{ secrets.OPENSSI_SIGNING_KEY }}
          OPENSSI_SIGNING_PASSPHRASE: ${{ secrets.OPENSSI_SIGNING_PASSPHRASE }}
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with:
          name: sign
          path: out/job

  publish:
    name: publish
    needs: sign
    if: ${{ !cancelled() && needs.sign.result == 'success' }} # also on the schedule, which skips the job test
    runs-on: ubuntu-latest
    timeout-minutes: 60
    environment: target
    concurrency: # one at a time; the lock on the target holds for all others
      group: publish
      cancel-in-progress: false
    container: debian:13@sha256:34cd9e9fd437c0a095ec39cb2e73422c9f30821b0d0848ed74fd0d43bae4d958
    steps:
      - name: git, for a checkout that belongs to another user
        run: |
          apt-get -q -o APT::Update::Error-Mode=any update
          apt-get -q -y install --no-install-recommends git ca-certificates
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: sign
          path: out/job
      - name: Install what the next step needs, without a secret
        run: ./inv --install-only verify-repo --quick publish --to site
      - name: Publish
        run: .ci/release publish site
        env:
          SIGN_SHA256: ${{ needs.sign.outputs.sha256 }}
          OPENSSI_SSH_KEY: ${{ secrets.OPENSSI_SSH_KEY }}
          OPENSSI_SSH_KNOWN_HOSTS: ${{ vars.OPENSSI_SSH_KNOWN_HOSTS }}
          AWS_ACCESS_KEY_ID: ${{ secrets.AWS_ACCESS_KEY_ID }}
          AWS_SECRET_ACCESS_KEY: ${{ secrets.AWS_SECRET_ACCESS_KEY }}
