# Test each push, and run the long tests by a schedule; on a tag vVERSION also build twice, sign what both builds have in common, and publish it.
#
# Runners, by their tags. A privileged container can take over its machine, so they are four machines, or new ones for each job:
#   - privileged: allows privileged containers (chroots, namespaces, /dev/kvm)
#   - second: likewise; it makes the second build
#   - secrets: protected, not privileged, and with no other tag; it has the credentials of the target
#   - signer: likewise; it has the signing key, and in its config.toml cap_add = ["SYS_ADMIN"], to sign without a network
# Make a weekly pipeline schedule for the default branch (Build > Pipeline schedules). It runs the long tests, for which runners must allow a
# job 6 hours, and the jobs of a tag, which then renew what is published: without that the repository expires.
# To publish: in openssi.toml a [[publish]] table named "site" and [signing] keyring; in the settings of the project
#   - protected tags v*: who may push one may ask for a signature
#   - "Minimum role to use pipeline variables": no one allowed. A job can start a pipeline, and variables would steer the signer
#   - the variables OPENSSI_SIGNING_KEY and OPENSSI_SIGNING_PASSPHRASE, protected, with the environment scope "signing"
#   - with the same scope OPENSSI_READ_TOKEN: an access token of the project with the role Reporter and the scope read_api
#   - the variables of the target (see .ci/release), protected, with the environment scope "target"
#   - protected environments "signing" and "target" (GitLab Premium), "Allowed to deploy": only those who may push the tags v*. Without them,
#     only these people may push and merge to protected branches: protected variables reach these branches, too, and a job there that names
#     the environment can print the key
#   - reviewers: approval rules of the environment "signing", or `when: manual` in the rule of the job sign. Both hold back a release, but do not
#     protect the key: a job with `action: access` waits for no approval
# A variable without a scope reaches every job: .ci/release refuses to build with it. Versions of packages that stay public: keep in
# openssi.toml.
#
# No job with a secret takes artifacts of a job that builds: GitLab unpacks them over the checkout, and the builder could also set
# variables for it (dotenv reports), such as LD_PRELOAD. The job sign downloads two files instead. So an attacker in one of the two builds can
# only make the release fail.
stages: [test, pull, build, sign, publish]

variables:
  DEBIAN_FRONTEND: noninteractive
  GIT_DEPTH: "0" # tests run the code of earlier releases
  XDG_CACHE_HOME: $CI_PROJECT_DIR/out/cache
  # Variables of an environment reach every command of a job; apt-get and pip need none of them.
  WITHOUT_SECRETS: >-
    env -u OPENSSI_SIGNING_KEY -u OPENSSI_SIGNING_PASSPHRASE -u OPENSSI_READ_TOKEN -u OPENSSI_SSH_KEY
    -u AWS_SECRET_ACCESS_KEY -u AWS_SESSION_TOKEN -u AWS_WEB_IDENTITY_TOKEN_FILE -u AWS_SHARED_CREDENTIALS_FILE -u AWS_CONFIG_FILE
    -u AWS_CONTAINER_CREDENTIALS_RELATIVE_URI -u AWS_CONTAINER_CREDENTIALS_FULL_URI
    -u GOOGLE_SERVICE_ACCOUNT -u GOOGLE_SERVICE_ACCOUNT_KEY -u GOOGLE_BEARER_TOKEN -u GOOGLE_APPLICATION_CREDENTIALS
    -u AZURE_STORAGE_ACCOUNT_KEY -u AZURE_STORAGE_SAS_TOKEN -u AZURE_STORAGE_TOKEN -u AZURE_CLIENT_SECRET -u AZURE_FEDERATED_TOKEN_FILE

default:
  image: debian:13@sha256:34cd9e9fd437c0a095ec39cb2e73422c9f30821b0d0848ed74fd0d43bae4d958
  tags: [privileged]
  interruptible: true
  before_script:
    - $WITHOUT_SECRETS apt-get -q -o APT::Update::Error-Mode=any update
    - $WITHOUT_SECRETS apt-get -q -y install --no-install-recommends git ca-certificates
    - git config --global --add safe.directory "$CI_PROJECT_DIR"
  cache:
    key: openssi-$CI_JOB_IMAGE
    paths: [out/cache]

test:
  stage: test
  timeout: 90 minutes
  rules:
    - if: $CI_PIPELINE_SOURCE != "schedule" && $CI_PIPELINE_SOURCE != "merge_request_event" # its push is tested
  parallel:
    matrix:
      - IMAGE:
          - debian:12@sha256:813017f3d62be4b5891a7acca6a01bdcd4b8513daa81b1ab99d3a50385b26931
          - debian:13@sha256:34cd9e9fd437c0a095ec39cb2e73422c9f30821b0d0848ed74fd0d43bae4d958
  image: $IMAGE
  script:
    - ./inv doctor
    - .ci/run

.long:
  stage: test
  interruptible: false # a push does not cancel them
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule"

exhaustive: # over six hours without KVM, one file after the other
  extends: .long
  timeout: 300 minutes
  parallel:
    matrix:
      - IMAGE:
          - debian:12@sha256:813017f3d62be4b5891a7acca6a01bdcd4b8513daa81b1ab99d3a50385b26931
          - debian:13@sha256:34cd9e9fd437c0a095ec39cb2e73422c9f30821b0d0848ed74fd0d43bae4d958
        SHARD: [1/3, 2/3, 3/3]
  image: $IMAGE
  script:
    - .ci/run --exhaustive --shard "$SHARD"

failover: # over ten hours without KVM, about two for one file
  extends: .long
  timeout: 350 minutes
  resource_group: failover # one at a time: on a runner that they share, watchdogs reset the machines that get no processor
  parallel:
    matrix:
      - SHARD: [1/8, 2/8, 3/8, 4/8, 5/8, 6/8, 7/8, 8/8]
  script:
    - .ci/run --only failover --shard "$SHARD"

trial:
  stage: test
  timeout: 60 minutes
  rules:
    - if: $CI_COMMIT_TAG == null && $CI_PIPELINE_SOURCE != "schedule"
  script:
    - ./inv build-repo --strict --development-key
  artifacts:
    name: repository
    paths: [out/repo]
    expire_in: 14 days

.release:
  interruptible: false
  variables: { GIT_STRATEGY: clone } # nothing of an earlier job on this machine
  cache: [] # what is signed comes from this checkout and Debian's signed archive alone
  rules:
    - if: $CI_COMMIT_TAG =~ /^v/ && $CI_PIPELINE_SOURCE != "schedule"
    - if: $CI_PIPELINE_SOURCE == "schedule"
      exists: [packaging/published.toml]
  artifacts:
    paths: [out/job]
    expire_in: 14 days

pull:
  extends: .release
  stage: pull
  tags: [secrets]
  needs: []
  timeout: 30 minutes
  environment: { name: target, action: access }
  script:
    - $WITHOUT_SECRETS ./inv --install-only pull --from site
    - .ci/release pull site

build:
  extends: .release
  stage: build
  needs: [pull]
  timeout: 60 minutes
  script:
    - .ci/release build

rebuild: # the same on another machine
  extends: .release
  stage: build
  tags: [second]
  needs: [pull]
  timeout: 60 minutes
  script:
    - .ci/release rebuild

sign:
  extends: .release
  stage: sign
  tags: [signer]
  needs:
    - { job: test, artifacts: false, optional: true } # a schedule has none
    - { job: build, artifacts: false }
    - { job: rebuild, artifacts: false }
  timeout: 15 minutes
  environment: signing # as a deployment: no other action waits for approvals
  script:
    - $WITHOUT_SECRETS apt-get -q -y install --no-install-recommends python3 gpg gpg-agent gpgv curl jq
    - .ci/release sign

publish:
  extends: .release
  stage: publish
  tags: [secrets]
  needs: [sign]
  timeout: 60 minutes
  artifacts: null
  resource_group: publish # one at a time; the lock on the target holds for all others
  environment: target
  script:
    - $WITHOUT_SECRETS ./inv --install-only verify-repo --quick publish --to site
    - .ci/release publish site
