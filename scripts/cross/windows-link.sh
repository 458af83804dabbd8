#!/usr/bin/env bash
# Takes the command line that rustc gives Microsoft's linker, and links with LLD and MinGW's libraries instead.
set -euo pipefail
mingw=/usr/x86_64-w64-mingw32/lib

startup=(/entry:mainCRTStartup "$mingw/crt2.o")
arguments=()
for argument in "$@"; do
    case $argument in
    /DLL) startup=(/DLL /entry:DllMainCRTStartup "$mingw/dllcrt2.o") ;;
    # Microsoft's C runtime, and its debugger's files.
    /defaultlib:* | msvcrt.lib | legacy_stdio* | /NATVIS:* | /DEBUG* | /PDBALTPATH*) ;;
    /*) arguments+=("$argument") ;;
    # An import library such as ws2_32.lib, which MinGW calls libws2_32.a.
    *.lib)
        library=$mingw/lib${argument%.lib}.a
        [[ -e $library ]] || library=$argument
        arguments+=("$library")
        ;;
    *) arguments+=("$argument") ;;
    esac
done

exec zig lld-link -lldmingw /nodefaultlib /subsystem:console /alternatename:__image_base__=__ImageBase \
    "${arguments[@]}" "${startup[@]}" "$WINDOWS_SHIMS"/{msvc-symbols.o,vcruntime.a} \
    "$mingw"/lib{mingw32,mingwex,msvcrt,kernel32}.a "$(x86_64-w64-mingw32-gcc -print-libgcc-file-name)"
