# The targets for users. The included files have the six commands that check the code, and those for a release.
#
# `make help` lists a rule with a `##` description, `make help-all` also one with `#+`, and `make lab` one with `#:`.
# Any other rule prepares something that several of those need. A target with `::` rules has independent steps, so
# `make --keep-going` runs them all even if one fails.

SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory
.NOTPARALLEL:

CARGO ?= cargo
PREFIX ?= $(HOME)/.local
# Plugins to build and install. Add `ec2` to get the strategies for AWS.
PLUGINS ?= gossip epmd dns k8s postgres basic docker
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

include $(patsubst %,scripts/make/%.mk,tests lint lab servers platforms reliability bench release)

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
	rm -f "$(ROOT)/bin/cluster-host" "$(ROOT)"/lib/cluster-host/plugins/libstrategy_{gossip,epmd,dns,k8s,postgres,basic,docker,ec2}.$(SO)
	rmdir "$(ROOT)"/lib/cluster-host{/plugins,} 2>/dev/null || true

.PHONY: plugins
plugins: build ## Copy the plugins into plugins/, to run cluster-host without installing it
	install -m 644 $(PLUGIN_FILES) plugins/

.PHONY: elixir
elixir: ## Build the package for Elixir and Erlang, into dist/cluster_host/
	$(BUILD_BUNDLE)
	scripts/elixir-package.sh dist/cluster_host "$(BUNDLE)"

.PHONY: clean
clean: ## Remove target/, and the built plugins in plugins/
	$(CARGO) clean
	rm -f plugins/*.$(SO)

# MARK, FILES: prints the targets whose description has this mark.
list_targets = awk -F ':.*$(1) ' '/^[a-z0-9-]+:.*$(1) / { printf "  make %-12s %s\n", $$1, $$2 }' $(2)
EVERYDAY := \#\#
RARE := \#[+]

.PHONY: help help-all
help help-all:
	@echo 'Build and install:'; $(call list_targets,$(EVERYDAY),Makefile)
	@echo; echo 'Check a change:'; $(call list_targets,$(EVERYDAY),$(filter %.mk,$(MAKEFILE_LIST)))
	@echo; $(if $(filter help,$@),echo 'To list the other targets: make help-all',echo 'Maintain and release:'; $(call list_targets,$(RARE),$(MAKEFILE_LIST)))
