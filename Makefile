# The targets of users, and of a first change. The included files have the others, which `make help-all` lists.
# A rule without a `##` description is a step of another target, or of a workflow.

SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory
.NOTPARALLEL:

CARGO ?= cargo
PREFIX ?= $(HOME)/.local
# Plugins to build and install. Add `ec2` to get the strategies for AWS.
PLUGINS ?= gossip epmd dns k8s postgres basic
# Profile of Cargo. `dist` adds link-time optimisation, which takes several times as long.
PROFILE ?= release
TARGET := $(or $(CARGO_TARGET_DIR),target)
# The same as an absolute path, which may contain spaces or quotes. So recipes read it as "$$TARGET_ROOT", and make's
# functions, which split at spaces, never see it.
export TARGET_ROOT := $(if $(filter /%,$(firstword $(TARGET))),,$(CURDIR)/)$(TARGET)
# The daemon that gets its strategies from plugin files, and the one that has ours linked in.
PROGRAM := $(TARGET)/$(PROFILE)/cluster-host-bare
BUNDLE := $(TARGET)/$(PROFILE)/cluster-host
BUILD_BUNDLE := $(CARGO) build --locked --profile $(PROFILE) --package cluster-host
LIBRARIES := $(TARGET)/$(PROFILE)
IS_MAC := $(filter Darwin,$(shell uname))
# Extension of plugin files.
SO := $(if $(IS_MAC),dylib,so)
PLUGIN_FILES = $(PLUGINS:%="$(LIBRARIES)/libstrategy_%.$(SO)")
# The shell does not expand `PREFIX=~/opt` in all cases.
ROOT := $(DESTDIR)$(patsubst ~/%,$(HOME)/%,$(PREFIX))
# With huge pages, the allocator of rustc causes a third of the page faults, which saves 6 % of the build time.
ifeq ($(shell uname -sm),Linux x86_64)
export MALLOC_CONF ?= thp:always,metadata_thp:always
endif

include $(patsubst %,scripts/make/%.mk,tests lab lint platforms reliability bench release)

# Without default features, the daemon's crate doesn't compile the strategies. The README goes on to use this build
# as `cluster-host`, a name that Cargo takes back when it next builds the complete program.
.PHONY: demo
demo: ## Run a cluster of three nodes on this machine, kill one, and add a plugin
	$(CARGO) build --locked --no-default-features --bin cluster-host-bare --example demo-plugins
	ln -f "$(TARGET)/debug/cluster-host-bare" "$(TARGET)/debug/cluster-host"
	scripts/demo.sh "$(TARGET)/debug/cluster-host" "$(TARGET)/debug/deps"

# One call of Cargo builds all packages, so that each dependency has one set of features, and is compiled once.
.PHONY: build
build: ## Build cluster-host and its plugins, into target/release/. Options: PLUGINS
	$(CARGO) build --locked --profile $(PROFILE) \
	    $(addprefix --package ,cluster-host-bare $(addprefix strategy-,$(filter-out ec2,$(PLUGINS))))
	ln -f "$(PROGRAM)" "$(TARGET)/$(PROFILE)/cluster-host"
ifneq ($(filter ec2,$(PLUGINS)),)
	$(CARGO) build --locked --profile $(PROFILE) --manifest-path plugins/strategy-ec2/Cargo.toml --target-dir "$(TARGET)"
endif

.PHONY: install
install: build ## Install them into ~/.local. Options: PREFIX, DESTDIR, PLUGINS
	umask 022; mkdir -p "$(ROOT)/bin" "$(ROOT)/lib/cluster-host/plugins"
	install -m 755 "$(PROGRAM)" "$(ROOT)/bin/cluster-host"
	install -m 644 $(PLUGIN_FILES) "$(ROOT)/lib/cluster-host/plugins/"

.PHONY: uninstall
uninstall: ## Remove the files of `make install`. Third-party plugins stay
	rm -f "$(ROOT)/bin/cluster-host" "$(ROOT)"/lib/cluster-host/plugins/libstrategy_{gossip,epmd,dns,k8s,postgres,basic,ec2}.$(SO)
	rmdir "$(ROOT)"/lib/cluster-host{/plugins,} 2>/dev/null || true

.PHONY: plugins
plugins: build ## Copy the plugins into plugins/, to run cluster-host without installing it
	install -m 644 $(PLUGIN_FILES) plugins/

.PHONY: elixir
elixir: ## Build the package for Elixir and Erlang, into dist/cluster_host/
	$(BUILD_BUNDLE)
	scripts/elixir-package.sh dist/cluster_host "$(BUNDLE)"

.PHONY: test
test: $(if $(IS_MAC),test-portable demo,test-unmarked test-demo test-smoke) ## Run the tests for each commit

.PHONY: lint
lint: fmt erlang-format clippy doc deny ## Check the format, Clippy, rustdoc and licences

.PHONY: test-all
test-all: test lint-all test-long memcheck test-real faults platforms sim ## Run the lints and the test suites, including other platforms. Takes about two hours

.PHONY: clean
clean: ## Remove target/, and the built plugins in plugins/
	$(CARGO) clean
	rm -f plugins/*.$(SO)

# Prints the targets with a description, from the files that follow.
LIST_TARGETS = awk -F ':.*\#\# ' 'FNR == 1 && NR > 1 { print "" } /^[a-z0-9-]+:.*\#\# / { printf "  make %-12s %s\n", $$1, $$2 }'

.PHONY: help
help:
	@$(LIST_TARGETS) Makefile
	@echo 'To list the other targets too, run `make help-all`.'

.PHONY: help-all
help-all:
	@$(LIST_TARGETS) $(MAKEFILE_LIST)
