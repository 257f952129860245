# make dev               build and run a whole cluster in one process, with S3 on http://127.0.0.1:9000
# make test              install the test tools; check formatting, types and manifests; run the quick tests
# make test-slow         run clippy and all other tests: real faults, the browser, the walkthrough, simulations
# make test-times        list the slowest tests (requires cargo-nextest); ARGS is a filter
# make test-long         run the ignored tests that take minutes and inject no faults
# make measure           run optimized microbenchmarks of the log, index, blobs and gateway
# make search            run CI's extra checks: a model, Compose, packaging, and seeds and one longer test that vary by commit
# make verify            check formatting, clippy, licences and sources, and run the quick tests; changes no files
# make compat            test real S3 clients against three nodes; writes the table in docs/s3-compatibility.md
# make interop           test remotes, migration, mc, SSE-KMS and LDAP against real MinIO, SeaweedFS, Garage, Vault, OpenBao and OpenLDAP (requires micromamba)
#                        ARGS=outage counts the events that MinIO and Holdfast deliver after crashes
#                        ARGS=failover switches 100 buckets between two sites of each, and times the pause and a revocation
#                        ARGS=samba tests LDAP sign-in with an Active Directory domain of Samba (requires root)
# make terraform-test    apply, change, import and destroy buckets and identities with OpenTofu and the AWS provider (requires micromamba)
# make fix               format the code and apply clippy's fixes
# make manifests         render the manifests in openshift/ (requires helm, and kubectl or kustomize)
# make manifests-check   validate the rendered manifests: schemas, restricted-v2, references
# make golden            write a golden data directory for a new format version to tests/golden; never overwrites
# make package           build a .tar.gz and a .deb with a static binary; PROFILE=dev builds faster, unoptimized
# make image             build the images holdfast:dev and holdfast:dev-minio without pulling anything; PROFILE as above
# make compose-test      build the images; test docker-compose.yml and Compose files written for MinIO (requires Docker)
# make dockerfile-test   build every stage of the Dockerfile from a fresh clone, and copy an object through Compose (requires Docker)
# make kube-test         install the chart and overlays on a new Kubernetes cluster in Docker, and operate them under load;
#                        ARGS selects parts. KUBECONFIG=FILE KUBE_IMAGE=REPOSITORY uses an existing cluster instead
# make sbom              write a software bill of materials as CycloneDX JSON
# make prove             run 3,000 simulated clusters, planted bugs, real faults and a soak test; writes docs/reliability.md
#                        ARGS='teeth' or 'seeds --runs 500' runs a part. SIM_CPU_SECONDS limits one run, and the
#                        next one resumes if the simulator is unchanged
# make fuzz              fuzz the parsers of network and disk input, SECONDS (20) for each of 19 targets
# make fuzz-corpus       fuzz, then save a minimal corpus for each target in fuzz/corpus/TARGET.tar.gz
# make parsers           print the CPU time and peak memory of every parser at two sizes of input (docs/limits.md)
# make flood             measure the latency of GETs while each listener is flooded, under a memory cap (docs/limits.md)
# make mutants           run mutation tests on the pure cores; MUTANTS='-f FILE' selects a file
# make bench             benchmark a local cluster; ARGS=peers, scale, cache, erasure, events, kms or replication (docs/performance.md)
#                        peers and kms use the MinIO, SeaweedFS, Garage and Vault that `make interop` installs;
#                        PLOT=FILE draws peers or erasure
# make console-pictures  take the screenshots for docs/console.md
# make machines          lose a disk and a machine of 4 x 6 disks under load, and restore onto 12 small disks (requires root)
# make disk-swap         time the swap of a disk beside MinIO, which `make interop` installs (requires root)
# make growth            scale from three nodes to six under load; draws docs/growth.svg

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

# Outside the clone, so that a fresh clone reuses earlier build artifacts.
export CARGO_TARGET_DIR ?= $(HOME)/.cache/holdfast-target
export TOOLS ?= $(HOME)/.cache/holdfast-tools
# Find the venv of an earlier run, and cargo where rustup installs it.
export PATH := $(TOOLS)/venv/bin:$(TOOLS)/bin:$(HOME)/.cargo/bin:$(HOME)/.local/bin:$(PATH)
export CARGO_TERM_COLOR ?= auto
# For `holdfast --version` and `holdfast cluster status`. The program refuses unknown variables that begin with HOLDFAST_.
export BUILD_COMMIT ?= $(shell [ -e .git ] && git rev-parse HEAD)
TOOLCHAIN := $(shell sed -n 's/^channel = "\(.*\)"/\1/p' rust-toolchain.toml)
AWSCLI := 1.45.11
BOTO3 := 1.44.8
S3CMD := 2.4.0
PLAYWRIGHT := 1.66.1
AXE := 0.1.8
MOTO := 5.2.7
STANDARDWEBHOOKS := 1.4.2
MINIO_PY := 7.2.20
CONFLUENT_KAFKA := 2.16.2
POWERTOOLS := 3.42.2
PYDANTIC := 2.14.4
# Tests use the same allocator as packages and images, with flags that compile it in a third of the time.
AS_PACKAGED := --features holdfast/jemalloc,holdfast-tests/jemalloc
build-tests build-slow-tests clippy check-tests test-slow test-times: export EXTRA_CFLAGS := -O1 -g0
CARGO_DENY := 0.20.2
CARGO_CYCLONEDX := 0.5.9
CARGO_MUTANTS := 27.1.0
KUBERNETES_VALIDATE := 1.37.0
HELM := 3.17.3.post1

.PHONY: test-slow test-times build-slow-tests test-long measure growth fuzz fuzz-corpus parsers flood mutants golden compat manifests manifests-check manifests-tools compose-test sbom help dev test verify fix prove search bench toolchain tools fmt types clippy deny build-tests check-tests

help:
	@sed -n 's/^# make/make/p' Makefile

# Unoptimized: it builds in half the time and is fast enough to try everything.
dev: toolchain
	@[ -x "$$CARGO_TARGET_DIR/debug/holdfast" ] || echo 'Building Holdfast for the first time: about six minutes on two cores. The next build takes seconds.'
	cargo build --locked -p holdfast
	@echo 'This is an unoptimized development build. For an optimized one (about a quarter of an hour), run: cargo install --locked --path . && holdfast dev'
	exec "$$CARGO_TARGET_DIR/debug/holdfast" dev $(ARGS)

# Download the tools while the compiler runs.
test: toolchain fmt
	$(MAKE) --no-print-directory tools types manifests-check & $(MAKE) --no-print-directory build-tests || failed=1; wait $$! && [ -z "$${failed:-}" ]
	$(MAKE) --no-print-directory check-tests

# The second build replaces the programs of the first in the target directory, so their order matters.
test-slow: toolchain tools
	$(MAKE) --no-print-directory clippy build-tests
	$(MAKE) --no-print-directory build-slow-tests
	.ci/count .ci/tests slow $(AS_PACKAGED)

test-times: toolchain tools build-tests
	cargo nextest run --workspace --locked --cargo-profile dev $(AS_PACKAGED) --no-fail-fast --status-level pass $(ARGS) 2>&1 \
	  | awk -F '[][]' '/^ +(PASS|FAIL)/ { print $$2, $$3 }' | sort -rn | awk 'NR <= 50'

verify: toolchain fmt types clippy deny check-tests

fix: toolchain
	cargo fmt --all
	cargo clippy --workspace --all-targets --locked --fix --allow-dirty --allow-staged

# rclone, restic, s3fs, AWS CLI v2 and the AWS SDK for Go come from the distribution, and the JavaScript SDK from npm if
# Node.js is installed. Terraform or OpenTofu is used if present. The other clients come from PyPI.
compat: toolchain tools
	cargo build --locked -p holdfast
	python3 -m venv "$(TOOLS)/compat"
	"$(TOOLS)/compat/bin/python" -m pip install --quiet --disable-pip-version-check awscli boto3 s3cmd duckdb duckdb-extensions duckdb-extension-httpfs deltalake pyarrow "pyiceberg[pyarrow,sql-sqlite]"
	for tool in restic rclone s3fs go /usr/bin/aws; do command -v $$tool >/dev/null || missing=1; done; [ -d /usr/share/gocode/src/github.com/aws/aws-sdk-go-v2 ] || missing=1; \
	  [ -z "$${missing:-}" ] || $$([ "$$(id -u)" = 0 ] || echo sudo) apt-get install -y --no-install-recommends rclone restic s3fs awscli golang-go golang-github-aws-aws-sdk-go-v2-dev
	! command -v npm >/dev/null || npm install --silent --no-audit --no-fund --prefix "$(TOOLS)/compat-node" @aws-sdk/client-s3 @aws-sdk/lib-storage @aws-sdk/s3-presigned-post @aws-sdk/s3-request-presigner
	COMPAT_NODE_MODULES="$(TOOLS)/compat-node/node_modules" PATH="$(TOOLS)/compat/bin:$$PATH" python3 tests/compat/matrix.py --binary "$$CARGO_TARGET_DIR/debug/holdfast" --write docs/s3-compatibility.md

prove: toolchain tools
	cargo build --profile prove --workspace --locked --features holdfast-tests/planted-faults --bins --example prove --example sim
	cargo build --profile test --workspace --locked --features holdfast-tests/planted-faults --all-targets
	program=$$(.ci/fuzz build) && FUZZ_PROGRAM="$$program" .ci/prove $(ARGS)

# Runs two targets at a time. Requires the tools that `make tools` installs. `prove` does not start without the simulator.
SECONDS ?= 20
fuzz: toolchain
	cargo build --workspace --locked --example prove --example sim
	program=$$(.ci/fuzz build) && "$$CARGO_TARGET_DIR/debug/examples/prove" fuzz --fuzz-program "$$program" --fuzz-seconds $(SECONDS)

fuzz-corpus: toolchain
	.ci/fuzz corpus $(SECONDS)

parsers: toolchain
	cargo test --profile dev --workspace --locked --lib -- --exact --nocapture costs::time_and_memory_are_linear

flood: toolchain build-slow-tests
	python3 -B tests/front/flood.py "$$CARGO_TARGET_DIR/debug/holdfast" $(ARGS)

mutants: toolchain
	@command -v cargo-mutants >/dev/null || cargo install cargo-mutants --version $(CARGO_MUTANTS) --locked --root "$(TOOLS)"
	.ci/mutants $(MUTANTS)

# In a container, MinIO needs a loopback address other than 127.0.0.1.
BENCH_NETWORK = $(and $(filter peers,$(ARGS)),$(wildcard /.dockerenv /run/.containerenv),$(wildcard $(TOOLS)/interop/bin/minio)$(shell command -v minio),.ci/own-network)
bench: toolchain
	cargo build --profile dist --locked -p holdfast -p holdfast-tests --features holdfast/jemalloc --bin holdfast --example bench
	PATH="$$PATH$(if $(wildcard $(TOOLS)/interop/bin),:$(TOOLS)/interop/bin)" exec $(BENCH_NETWORK) "$$CARGO_TARGET_DIR/dist/examples/bench" $(ARGS)

growth: toolchain tools build-slow-tests
	PLOT="$(CURDIR)/docs/growth.svg" cargo test --workspace --locked $(AS_PACKAGED) --test e2e -- balance::three --nocapture

.PHONY: machines disk-swap
machines: toolchain tools build-slow-tests
	"$(TOOLS)/clients/bin/python" -B tests/machines/proof.py "$$CARGO_TARGET_DIR/debug/holdfast" $(ARGS)

disk-swap: toolchain tools build-slow-tests
	"$(TOOLS)/clients/bin/python" -B tests/machines/swap.py "$$CARGO_TARGET_DIR/debug/holdfast" "$(TOOLS)/interop/bin/minio" $(ARGS)

.PHONY: console-pictures
console-pictures: toolchain tools build-slow-tests
	"$(TOOLS)/clients/bin/python" -B tests/console/pictures.py --binary "$$CARGO_TARGET_DIR/debug/holdfast" --into docs $(ARGS)

manifests: manifests-tools
	PATH="$(TOOLS)/manifests/bin:$$PATH" python3 openshift/check/check.py --render

manifests-check: manifests-tools
	PATH="$(TOOLS)/manifests/bin:$$PATH" python3 openshift/check/check.py

# Installed in a separate venv to avoid version conflicts.
manifests-tools:
	@KUBERNETES_VALIDATE="$(KUBERNETES_VALIDATE)" HELM="$(HELM)" .ci/manifests-tools

# A released directory never changes, so this fails if the directory exists. For a change that an older binary could not
# read, raise NEWEST in replica/src/format.rs first.
golden: toolchain
	cargo build --profile test --locked --workspace --bins --examples --test e2e
	cargo test --locked --workspace --test e2e -- --ignored --exact golden::make --nocapture

.PHONY: package image
package: toolchain
	packaging/package

image: toolchain
	packaging/image
	@echo "$$(($$(docker save holdfast:dev | gzip | wc -c) / 1000000)) MB to pull"

.PHONY: interop
interop: toolchain tools build-slow-tests
	[ -x "$(TOOLS)/interop/bin/garage" ] && [ -x "$(TOOLS)/interop/bin/vault" ] || \
	  micromamba $$([ -d "$(TOOLS)/interop/conda-meta" ] && echo install || echo create) --yes --quiet --prefix "$(TOOLS)/interop" \
	  --override-channels --channel conda-forge minio-server=2025.01.20.14.49.07 minio-client seaweedfs garage vault
	.ci/openbao "$(TOOLS)/interop/bin"
	.ci/nats "$(TOOLS)/interop/bin"
ifeq ($(ARGS),samba)
	.ci/samba "$(TOOLS)/samba"
	PATH="$$CARGO_TARGET_DIR/debug:$$PATH" timeout 600 .ci/own-network "$(TOOLS)/clients/bin/python" -B tests/interop/test_samba.py
else
	PATH="$$CARGO_TARGET_DIR/debug:$(TOOLS)/interop/bin:$$PATH" timeout 600 "$(TOOLS)/clients/bin/python" -B tests/interop/test.py $(ARGS)
endif

.PHONY: terraform-test
terraform-test: toolchain tools build-slow-tests
	.ci/terraform-test $(ARGS)

compose-test: toolchain tools
	.ci/compose-test $(ARGS)

.PHONY: dockerfile-test
dockerfile-test: toolchain tools
	.ci/dockerfile-test

.PHONY: kube-test
kube-test: toolchain tools
	.ci/kube-test $(ARGS)

sbom: toolchain
	@command -v cargo-cyclonedx >/dev/null || cargo install cargo-cyclonedx --version $(CARGO_CYCLONEDX) --locked --root "$(TOOLS)"
	cargo cyclonedx --format json --manifest-path Cargo.toml --override-filename holdfast.cdx
	@ls -l holdfast.cdx.json

# `rustup toolchain install` uses the network even when everything is installed.
toolchain:
	@rustup run $(TOOLCHAIN) cargo fmt --version >/dev/null 2>&1 \
	  && rustup run $(TOOLCHAIN) cargo clippy --version >/dev/null 2>&1 \
	  || rustup toolchain install $(TOOLCHAIN) --profile minimal --component clippy --component rustfmt

tools:
	@AWSCLI="$(AWSCLI)" BOTO3="$(BOTO3)" S3CMD="$(S3CMD)" PLAYWRIGHT="$(PLAYWRIGHT)" AXE="$(AXE)" MOTO="$(MOTO)" \
	  STANDARDWEBHOOKS="$(STANDARDWEBHOOKS)" CONFLUENT_KAFKA="$(CONFLUENT_KAFKA)" POWERTOOLS="$(POWERTOOLS)" PYDANTIC="$(PYDANTIC)" MINIO_PY="$(MINIO_PY)" .ci/tools

fmt:
	cargo fmt --all --check

# Type-checks the console against its JSDoc comments.
types:
	@if command -v tsc >/dev/null; then tsc -p console; else echo 'tsc is not installed; skipping the type check of the console'; [ "$${CI:-}" != true ]; fi

clippy:
	cargo clippy --workspace --all-targets --locked $(AS_PACKAGED) -- -D warnings

# The advisory database needs the network; the other checks run without it.
deny:
	@command -v cargo-deny >/dev/null || cargo install cargo-deny --version $(CARGO_DENY) --locked --root "$(TOOLS)"
	cargo deny --locked check licenses bans sources
	cargo deny --locked check advisories || { cargo deny fetch db >/dev/null 2>&1 && exit 1; echo 'the advisory database is unavailable; skipping advisories'; }

# Builds the tests and the binaries they run in one invocation, so features are unified and nothing is built twice.
build-tests:
	cargo build --workspace --all-targets --locked $(AS_PACKAGED)

# The profile `test` optimizes the replica. Its unit tests would take seven CPU minutes to compile that way.
build-slow-tests:
	cargo build --profile test --workspace --bins --examples --test e2e --test rules --locked $(AS_PACKAGED)

# Ends with a summary of skipped tests and the number passed and failed.
check-tests: build-tests
	.ci/count .ci/tests quick $(AS_PACKAGED)

test-long: toolchain tools build-slow-tests
	.ci/count cargo test --workspace --locked $(AS_PACKAGED) --test e2e -- --ignored --exact --nocapture --test-threads 1 \
	  console::first_rows_of_100_000_keys_come_at_once \
	  erasure::nodes::a_node_is_drained_and_three_voters_become_six_under_load \
	  migrate::endings::an_incomplete_write_changes_nothing \
	  migrate::load::ten_thousand_objects_move_under_load
	cargo test --workspace --locked --profile dev --lib -- --ignored --exact --nocapture \
	  node::tests::rebuilding::a_larger_cluster_rebuilds_a_disk_faster

measure: toolchain
	cargo test --release --locked -p holdfast-replica -p holdfast-gateway --lib -- --ignored --exact --nocapture --test-threads 1 \
	  log::tests::load::cost_of_an_entry index::tests::cost::cost blob::measure::the_cost_of_uploads_and_reads \
	  blob::measure::the_cost_of_parity http::tests::cost::cost_of_the_outer_layer

search: toolchain
	python3 -B tests/models/fragments_in_put.py
	.ci/search
