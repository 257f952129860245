## Develop
##   make dev               build and run a whole cluster in one process, with S3 on http://127.0.0.1:9000
##   make fix               format the code and apply the fixes of clippy and ruff
##   make verify            check formatting, lints, licences and sources, and run the quick tests; changes no files
##
## Test
##   make test              kill a leader under the AWS CLI; check formatting, types and manifests; run the quick tests
##   make unit              run one crate's unit tests: CRATE=FOLDER, and ARGS as a filter
##   make e2e               run the end-to-end tests that ARGS selects; `make rules` and `make sim` work likewise
##   make test-slow         run clippy and the slow tests: real faults, the browser, the walkthrough, simulations
##   make turn              run the next slice of CI's rotation, and raise .ci/turn if it passes
##   make suite             list all suites: other S3 stores and clients, Compose, Kubernetes, upgrades, real faults
##                          NAME=SUITE runs one, with ARGS; NAME=ci runs those of CI; NAME=all runs them all
##   make test-times        list the slowest tests; ARGS is a filter
##
## Search for bugs
##   make prove             run 3,000 simulated clusters, planted bugs, real faults and a soak test; writes docs/results/reliability.md
##                          ARGS='teeth' or 'seeds --runs 500' runs a part. SIM_CPU_SECONDS limits one run, and the
##                          next one resumes if the simulator is unchanged
##   make fuzz              fuzz the parsers of network and disk input, SECONDS (20) for each target
##   make mutants           run mutation tests on the pure cores; MUTANTS='-f FILE' selects a file
##
## Measure
##   make bench             benchmark a local cluster (docs/results/benchmarks.md). ARGS begins with one of these:
##                          peers, scale, identities, cache, erasure, rebuild, folder, events, kms, replication, sites or rewind; peers
##                            and kms use the servers of the suite `interop`, and PLOT=FILE draws peers, erasure or folder
##                          peers --only ROWS: cp-http, cp-tls and cp-sse run `aws s3 cp` of 512 MiB (`--file-mib`); tls-user sends small
##                            requests with TLS and a policy; network counts the bytes between up to twelve nodes. `--against BINARY`
##                            adds another build
##                          measure: optimized microbenchmarks of the log, index, blobs and gateway
##                          parsers: the CPU time and peak memory of every parser at two sizes of input
##                          flood: the latency of GETs while each listener is flooded, under a memory cap
##                          tenants: a quiet tenant beside each kind of noisy one, and a lone tenant's throughput, also in the
##                            MinIO of the suite `interop`; `--baseline BINARY` adds another build
##                          overload: stored objects and p99 against the offered load on throttled volumes, also for MinIO and
##                            `--baseline BINARY`; draws docs/results/overload.svg (requires root)
##                          iops: PUTs and GETs a second on volumes that are limited by IOPS, also for MinIO and
##                            `--baseline BINARY` (requires root)
##                          growth: three nodes become six under load; draws docs/results/growth.svg
##                          disk-swap: the time to swap a disk, beside the MinIO of the suite `interop` (requires root)
##                          ranges: the bytes that small ranges cost on disk and between nodes, beside that MinIO
##
## Generate files
##   make docs              build the manual as a book with search, in $CARGO_TARGET_DIR/book; ARGS=serve previews it
##   make manifests         render the manifests in openshift/ (requires helm, and kubectl or kustomize)
##   make manifests-check   validate the rendered manifests: schemas, restricted-v2, references
##   make golden            write a golden data directory for a new format version to tests/golden; never overwrites
##   make fuzz-corpus       fuzz, then save a minimal corpus for each target in fuzz/corpus/TARGET.tar.gz
##   make console-pictures  take the screenshots for docs/console.md
##
## Release
##   make package           build a .tar.gz and a .deb with a static binary; PROFILE=dev builds faster, unoptimized
##   make image             build the images holdfast:dev and holdfast:dev-minio without pulling anything; PROFILE as above
##   make sbom              write a software bill of materials as CycloneDX JSON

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
# The turn selects the seeds and the rotating suites, so the same tree runs the same tests.
export SIM_TURN ?= $(shell cat .ci/turn)
export PROPTEST_RNG_SEED ?= $(SIM_TURN)
# These goals accept another compiler if the pinned one is unavailable. Those that depend on `toolchain` do not.
ifneq ($(filter dev test unit e2e rules sim,$(MAKECMDGOALS)),)
export RUSTUP_TOOLCHAIN := $(or $(shell RUSTUP_TOOLCHAIN='$(RUSTUP_TOOLCHAIN)' .ci/toolchain),$(error No sufficient Rust compiler is installed))
endif
CARGO_DENY := 0.20.2
CARGO_CYCLONEDX := 0.5.9
CARGO_MUTANTS := 27.1.0
MDBOOK := 0.5.2

.PHONY: help dev fix verify test unit e2e rules sim test-slow suite turn test-times prove fuzz mutants bench manifests manifests-check golden fuzz-corpus
.PHONY: toolchain program tools manifests-tools fmt types ruff ruff-tool clippy deny build-tests build-slow-tests check-tests sbom

help:
	@sed -n 's/^## \{0,1\}//p' Makefile

# Unoptimized: it builds in half the time and is fast enough to try everything.
program:
	@[ -x "$$CARGO_TARGET_DIR/debug/holdfast" ] || echo 'Building Holdfast for the first time: seven to ten minutes on two cores. The next build takes seconds.'
	.ci/cargo build --package holdfast --bin holdfast

dev: program
	@echo 'This is an unoptimized development build. For an optimized one, which takes much longer to build, run: cargo install --locked --features jemalloc --path . && holdfast dev'
	exec "$$CARGO_TARGET_DIR/debug/holdfast" dev $(ARGS)

STARTED := $(shell date +%s)
step = @echo "=== Step $(1) of 4, after $$(($$(date +%s) - $(STARTED))) s: $(2)"
# Runs two commands at the same time, and fails if either does.
both = $(1) & $(2) || failed=1; wait $$! && [ -z "$${failed:-}" ]

test:
	$(call step,1,building the program and installing the AWS CLI)
	+@$(call both,.ci/tools aws,$(MAKE) --no-print-directory program)
	$(call step,2,the AWS CLI on three nodes whose leader is killed)
	python3 -B tests/smoke/test.py "$$CARGO_TARGET_DIR/debug/holdfast"
	$(call step,3,building the tests and checking formatting and manifests (at first about 8 minutes on two cores))
	+@$(call both,.ci/tools quick && $(MAKE) --no-print-directory fmt types ruff manifests-check,.ci/tests build)
	$(call step,4,the quick tests (about 5 minutes))
	.ci/count .ci/tests quick

unit:
	.ci/tests some '$(CRATE)' $(ARGS)

e2e: tools program
	.ci/tests some e2e $(ARGS)

rules:
	.ci/cargo build --workspace --bin holdfast --example sim --test rules
	.ci/tests some rules $(ARGS)

sim:
	.ci/cargo build --workspace --example sim
	"$$CARGO_TARGET_DIR/debug/examples/sim" $(ARGS)

test-slow: toolchain tools clippy
	.ci/count .ci/tests slow

# The test runner reports times only with its unstable options, which RUSTC_BOOTSTRAP enables.
test-times: toolchain tools build-tests
	CARGO_TARGET_$(shell rustc --print host-tuple | tr a-z- A-Z_)_RUNNER='env RUSTC_BOOTSTRAP=1' .ci/tests all -Zunstable-options --report-time $(ARGS) 2>&1 \
	  | awk -F '[ <>]+' '/^test .*s>$$/ { print $$(NF - 1), $$2 }' | sort -rn | awk 'NR <= 50'

suite:
	@.ci/suite $(foreach name,$(NAME),'$(name)') -- $(ARGS)

# In CI's mirror, so that `.ci/run` reuses the build. It is as strict as CI, and no variable of this command selects tests.
turn: NEXT = $(shell echo $$(($$(cat .ci/turn) + 1)))
turn:
	env -u MAKEFLAGS -u ARGS CI=true .ci/mirror.py make --no-print-directory suite NAME=turn SIM_TURN=$(NEXT) PROPTEST_RNG_SEED=$(NEXT)
	echo $(NEXT) >.ci/turn

verify: toolchain fmt types ruff clippy deny check-tests

fix: toolchain ruff-tool
	cargo fmt --all
	"$(TOOLS)/ruff/bin/ruff" check --no-cache --fix-only
	"$(TOOLS)/ruff/bin/ruff" format --no-cache
	TEST_PROFILE=test .ci/cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged

# The soak test limits the growth of memory, so it needs the allocator of packages.
prove: toolchain tools
	cargo build --profile prove --workspace --locked --features holdfast-tests/planted-faults,holdfast/jemalloc --bins --example prove --example sim
	cargo build --profile test --workspace --locked --features holdfast-tests/planted-faults --all-targets
	program=$$(.ci/fuzz build) && FUZZ_PROGRAM="$$program" .ci/prove $(ARGS)

# Runs two targets at a time. Requires a C++ compiler, which it installs if it runs as root.
SECONDS ?= 20
fuzz: toolchain
	FUZZ_SECONDS=$(SECONDS) .ci/fuzz run $(ARGS)

fuzz-corpus: toolchain
	.ci/fuzz corpus $(SECONDS)

mutants: toolchain
	@command -v cargo-mutants >/dev/null || cargo install cargo-mutants --version $(CARGO_MUTANTS) --locked --root "$(TOOLS)"
	.ci/mutants $(MUTANTS)

# In a container, MinIO needs a loopback address other than 127.0.0.1.
BENCH_NETWORK = $(and $(filter peers,$(ARGS)),$(wildcard /.dockerenv /run/.containerenv),$(wildcard $(TOOLS)/interop/bin/minio)$(shell command -v minio),.ci/own-network)
# These have rules of their own below. All other ARGS go to tests/examples/bench.rs.
MEASUREMENTS := measure parsers flood tenants overload iops growth disk-swap ranges
.PHONY: $(MEASUREMENTS)
BENCH_PROFILE ?= dist
bench: toolchain
ifneq ($(filter $(MEASUREMENTS),$(firstword $(ARGS))),)
	$(MAKE) --no-print-directory $(firstword $(ARGS)) ARGS="$(wordlist 2,$(words $(ARGS)),$(ARGS))"
else
	cargo build --profile $(BENCH_PROFILE) --locked -p holdfast -p holdfast-tests --features holdfast/jemalloc --bin holdfast --example bench
	PATH="$$PATH$(if $(wildcard $(TOOLS)/interop/bin),:$(TOOLS)/interop/bin)" exec $(BENCH_NETWORK) "$$CARGO_TARGET_DIR/$(BENCH_PROFILE)/examples/bench" $(ARGS)
endif

measure: toolchain
	cargo test --release --locked -p holdfast-replica -p holdfast-gateway --lib -- --ignored --exact --nocapture --test-threads 1 \
	  log::tests::load::cost_of_an_entry index::tests::cost::cost blob::measure::the_cost_of_uploads_and_reads \
	  blob::measure::the_cost_of_parity http::tests::cost::cost_of_the_outer_layer

parsers: toolchain
	.ci/cargo test --workspace --lib -- --exact --nocapture costs::time_and_memory_are_linear

flood: toolchain build-slow-tests
	python3 -B tests/front/flood.py "$$CARGO_TARGET_DIR/debug/holdfast" $(ARGS)

tenants: toolchain
	cargo build --profile $(BENCH_PROFILE) --locked -p holdfast --features holdfast/jemalloc --bin holdfast
	python3 -B tests/front/neighbors.py "$$CARGO_TARGET_DIR/$(BENCH_PROFILE)/holdfast" $(addprefix --minio ,$(wildcard $(TOOLS)/interop/bin/minio)) $(ARGS)

overload: toolchain
	cargo build --profile $(BENCH_PROFILE) --locked -p holdfast --features holdfast/jemalloc --bin holdfast
	python3 -B tests/overload/bench.py --holdfast "$$CARGO_TARGET_DIR/$(BENCH_PROFILE)/holdfast" $(addprefix --minio ,$(wildcard $(TOOLS)/interop/bin/minio)) \
	  --results "$$CARGO_TARGET_DIR/overload" --plot docs/results/overload.svg $(ARGS)

iops: toolchain
	cargo build --profile $(BENCH_PROFILE) --locked -p holdfast --features holdfast/jemalloc --bin holdfast
	python3 -B tests/overload/iops.py --holdfast "$$CARGO_TARGET_DIR/$(BENCH_PROFILE)/holdfast" $(addprefix --minio ,$(wildcard $(TOOLS)/interop/bin/minio)) $(ARGS)

growth: toolchain tools build-slow-tests
	PLOT="$(CURDIR)/docs/results/growth.svg" TEST_PROFILE=test .ci/tests some e2e balance::three --nocapture

disk-swap: toolchain tools build-slow-tests
	"$(TOOLS)/clients/bin/python" -B tests/machines/swap.py "$$CARGO_TARGET_DIR/debug/holdfast" "$(TOOLS)/interop/bin/minio" $(ARGS)

ranges: toolchain tools program
	PATH="$$CARGO_TARGET_DIR/debug:$$PATH" .ci/own-network "$(TOOLS)/clients/bin/python" -B tests/applications/ranges.py "$(TOOLS)/interop/bin/minio"

.PHONY: docs
docs:
	@command -v mdbook >/dev/null || cargo install mdbook --version $(MDBOOK) --locked --root "$(TOOLS)"
	mdbook $(or $(ARGS),build) --dest-dir "$$CARGO_TARGET_DIR/book"

.PHONY: console-pictures
console-pictures: toolchain tools build-slow-tests
	"$(TOOLS)/clients/bin/python" -B tests/console/pictures.py --binary "$$CARGO_TARGET_DIR/debug/holdfast" --into docs $(ARGS)

manifests: manifests-tools
	PATH="$(TOOLS)/manifests/bin:$$PATH" python3 openshift/check/check.py --render

manifests-check: manifests-tools
	PATH="$(TOOLS)/manifests/bin:$$PATH" python3 openshift/check/check.py

manifests-tools:
	@.ci/tools manifests

# A released directory never changes, so this fails if the directory exists. TEST_BINARY names the released program.
golden: toolchain program
	.ci/tests some e2e --ignored --exact golden::make --nocapture

.PHONY: package image
package: toolchain
	packaging/package

image: toolchain
	packaging/image
	@echo "$$(($$(docker save holdfast:dev | gzip | wc -c) / 1000000)) MB to pull"

sbom: toolchain
	@command -v cargo-cyclonedx >/dev/null || cargo install cargo-cyclonedx --version $(CARGO_CYCLONEDX) --locked --root "$(TOOLS)"
	cargo cyclonedx --format json --manifest-path Cargo.toml --override-filename holdfast.cdx
	@ls -l holdfast.cdx.json

toolchain:
	@.ci/toolchain pinned >/dev/null

tools:
	@.ci/tools

fmt:
	@if cargo fmt --version >/dev/null 2>&1; then cargo fmt --all --check; else echo 'This toolchain lacks rustfmt; skipping the check of formatting'; [ "$${CI:-}" != true ]; fi

# Type-checks the console against its JSDoc comments.
types:
	@if command -v tsc >/dev/null; then tsc -p console; else echo 'tsc is not installed; skipping the type check of the console'; [ "$${CI:-}" != true ]; fi

# ruff.toml lists the older Python files that are not checked.
ruff: ruff-tool
	"$(TOOLS)/ruff/bin/ruff" check --no-cache
	"$(TOOLS)/ruff/bin/ruff" format --no-cache --diff

ruff-tool:
	@.ci/tools ruff

# With the features of CI, which include jemalloc.
clippy: toolchain
	TEST_PROFILE=test .ci/cargo clippy --workspace --all-targets -- -D warnings

# The advisory database needs the network; the other checks run without it.
deny:
	@command -v cargo-deny >/dev/null || cargo install cargo-deny --version $(CARGO_DENY) --locked --root "$(TOOLS)"
	cargo deny --locked check licenses bans sources
	cargo deny --locked check advisories || { cargo deny fetch db >/dev/null 2>&1 && exit 1; echo 'the advisory database is unavailable; skipping advisories'; }

build-tests:
	.ci/tests build

build-slow-tests:
	TEST_PROFILE=test .ci/cargo build --workspace --bins --examples --test e2e --test rules

# Ends with a summary of skipped tests and the number passed and failed.
check-tests: build-tests
	@.ci/tools quick
	.ci/count .ci/tests quick

# Earlier names of `make suite NAME=…`.
.PHONY: compat interop machines test-long terraform-test compose-test dockerfile-test kube-test search
machines:
	@.ci/suite machines -- $(ARGS)
terraform-test compose-test dockerfile-test:
	@.ci/suite $(@:-test=) -- $(ARGS)
kube-test:
	@.ci/suite kubernetes -- $(ARGS)
interop:
	@.ci/suite $(if $(filter samba,$(ARGS)),samba,interop -- $(ARGS))
compat:
	@.ci/suite compat -- --write docs/s3-compatibility.md
test-long:
	@.ci/suite 'long-*'
search:
	@.ci/suite model compose packaging seeds turn
