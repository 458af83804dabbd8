#!/usr/bin/env bash
# Runs a Cargo command for Rust's usual Windows target, x86_64-pc-windows-msvc, on Linux:
#
#     scripts/cross/windows.sh build --package portable-node
#
# Microsoft's SDK can't be redistributed, so MinGW supplies the C compiler, the startup code and the import libraries.
# That's good enough for tests under Wine. Users build on Windows, and need none of this.
set -euo pipefail
here=$(realpath "$(dirname "$0")")
build=$(realpath -m "${CARGO_TARGET_DIR:-target}")
PATH=$build/cross/bin:$PATH

export WINDOWS_SHIMS=$build/platforms/windows-shims
mkdir -p "$WINDOWS_SHIMS"
x86_64-w64-mingw32-as "$here/msvc-symbols.s" -o "$WINDOWS_SHIMS/msvc-symbols.o"
x86_64-w64-mingw32-dlltool --input-def "$here/vcruntime.def" --output-lib "$WINDOWS_SHIMS/vcruntime.a"
x86_64-w64-mingw32-gcc -shared "$here/bcryptprimitives.c" -o "$WINDOWS_SHIMS/bcryptprimitives.dll" -ladvapi32

export CC_x86_64_pc_windows_msvc=x86_64-w64-mingw32-gcc
export AR_x86_64_pc_windows_msvc=$here/windows-ar.sh
export CARGO_TARGET_X86_64_PC_WINDOWS_MSVC_LINKER=$here/windows-link.sh
exec cargo "$1" --locked --target x86_64-pc-windows-msvc --target-dir "$build/platforms" "${@:2}"
