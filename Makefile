# Two commands are all that a fresh machine needs: `make demo` and `make test`.

SHELL := /bin/bash
# Outside the clone, so that a second clone does not compile RocksDB again.
export CARGO_TARGET_DIR ?= $(HOME)/.cache/tollbook/target
CARGO ?= cargo
BIN := $(CARGO_TARGET_DIR)/debug
# `dev` is for use and for figures. `test` compiles faster, and its
# programs are as correct, but slower.
export PROFILE ?= dev
PROGRAMS = $(CARGO) build --locked --workspace --bins --profile $(PROFILE)

.PHONY: help setup build demo test lint peers bench comparison instructions fuzz sim planted \
	chaos crashes speed upgrade nightly verifier console

help: ## What can be made
	@grep -E '^[a-z]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*##/\t/' | expand -t 12

setup: ## Install what a build needs and this machine lacks
	@bash .ci/setup

build: setup ## Build all programs
	$(PROGRAMS)

verifier: setup ## For an auditor's laptop: `tollbook-verify` as one static file, and `verify.html`
	mkdir -p $(CARGO_TARGET_DIR) && bash node/control/console/verify.sh > $(CARGO_TARGET_DIR)/verify.html
	host=$$(rustc -vV | sed -n 's/^host: //p') && \
	RUSTFLAGS=-Ctarget-feature=+crt-static $(CARGO) build --locked --profile verifier \
		-p tollbook-audit --bin tollbook-verify --target "$$host" && \
	ls -l "$(CARGO_TARGET_DIR)/$$host/verifier/tollbook-verify" $(CARGO_TARGET_DIR)/verify.html

demo: setup ## An agent's calls through the gate, their verdicts, and the book verified
	@echo 'building the gate: about 5 minutes on two cores the first time, then seconds'
	$(CARGO) build --locked --workspace --bin tollbook --profile test --config .cargo/demo.toml
	$(BIN)/tollbook demo

test: setup ## All tests that need no other program
	@echo 'building and running all tests: about 18 minutes on two cores the first time, then 11'
	suite=$$(bash .ci/schema-suite) && \
		TOLLBOOK_SCHEMA_SUITE="$$suite" $(CARGO) test --locked --workspace --all-targets

lint: setup ## Formatting and lints
	$(CARGO) fmt --all --check
	$(CARGO) clippy --locked --workspace --all-targets -- -D warnings

peers: setup ## Real MCP clients and servers through the gate (installs them first)
	$(PROGRAMS) --examples
	bash .ci/peers/run

console: setup ## The console in Chromium, and its verifier beside `tollbook-verify`
	$(PROGRAMS)
	bash .ci/console/run

bench: build ## Figures beside nginx, etcd, mcp-proxy and the build before, and their pictures
	bash .ci/unpack nginx nginx
	bash .ci/unpack etcd-server etcd
	bash .ci/mcp-proxy
	.ci/install valgrind valgrind
	before=$$(bash .ci/upgrade/previous) && $(PROGRAMS) && \
		$(BIN)/loadtest targets --before "$$before" --svg docs/figures/load.svg && \
		bench/instructions --before "$$before"
	$(BIN)/loadtest speed curves --figures docs/figures
	bench/instructions
	$(BIN)/decision
	$(BIN)/tools
	$(BIN)/allocations
	$(BIN)/book

# Cedar has a target folder of its own: it builds some of the same crates with other features.
comparison: setup ## A decision's cost beside serde_json's and Cedar's (builds Cedar first)
	cd bench/cedar && CARGO_TARGET_DIR=$(CARGO_TARGET_DIR)/comparison \
		$(CARGO) run --locked

instructions: setup ## Instructions of one decision and one call, by valgrind; fails if they rise
	.ci/install valgrind valgrind
	$(PROGRAMS)
	bench/instructions $(if $(filter test,$(PROFILE)),--decisions)

fuzz: setup ## Bytes that break a reader, looked for FUZZ_SECONDS (60) for each of the targets
	bash .ci/fuzz/run

sim: setup ## Simulated clusters under faults, of SEEDS (0..600)
	$(PROGRAMS)
	$(BIN)/tollbook-sim --seeds $(or $(SEEDS),0..600)

planted: setup ## Bugs planted one at a time, and the seeds that find each
	$(CARGO) run --locked -p tollbook-sim --features planted -- --planted

chaos: setup ## Three real nodes under the faults of SEED (1), for CHAOS_SECONDS (60)
	$(PROGRAMS)
	$(BIN)/loadtest chaos --seed $(or $(SEED),1) --seconds $(or $(CHAOS_SECONDS),60)
	$(BIN)/loadtest credentials --seed $(or $(SEED),1) --seconds $(or $(CHAOS_SECONDS),60)
	TOLLBOOK_CHAOS=1 $(CARGO) test --locked --workspace --test cli_cluster ::chaos -- \
		--nocapture --test-threads 1

crashes: setup ## A real node killed at every kind of write it makes, KILLS (50) times; needs root
	$(PROGRAMS)
	python3 .ci/crashes/run.py $(BIN) --kills $(or $(KILLS),50)

upgrade: setup ## Three nodes of the build before this one, upgraded one by one under load
	bash .ci/upgrade/run

speed: setup ## Three nodes' times under load, and beside etcd: half an hour, or what SPEED says
	bash .ci/unpack etcd-server etcd
	$(PROGRAMS)
	$(BIN)/loadtest speed $(or $(SPEED),--figures docs/figures)

nightly: lint test console instructions sim planted upgrade peers fuzz crashes chaos ## Every suite, and a million decisions by two ways: hours
	TOLLBOOK_ORACLE_DECISIONS=1000000 $(CARGO) test --locked --workspace --test policy \
		oracle -- --nocapture
