#!/usr/bin/env bash
# Creates the archives of the `cc` crate, which passes the options of either Microsoft's lib.exe or ar.
case $1 in
-*) exec zig lib "$@" ;;
*) exec zig ar "$@" ;;
esac
