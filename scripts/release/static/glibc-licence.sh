#!/usr/bin/env bash
# Prints the notice and the licences of the glibc in the static program. It needs Debian or Ubuntu.
#
#     scripts/release/static/glibc-licence.sh COMPILER REPOSITORY VERSION
set -euo pipefail

package=$(dpkg-query --search "$(realpath "$("$1" -print-file-name=libc.a)")" | sed 's/: .*//')
# A package for another architecture names the source of its glibc in Built-Using.
source=$(dpkg-query --show --showformat='${source:Package} (= ${source:Version}), ${Built-Using}' "$package" |
    grep --only-matching 'glibc (= [^)]*)')
cat <<NOTICE
This program contains the GNU C Library (glibc), which has the GNU Lesser General Public License, version 2.1 or later.

The library is unchanged. Its source is the package $source of $(. /etc/os-release && echo "$PRETTY_NAME").

You may change the library, link the program with your version, and reverse engineer the program to debug such changes.
The complete source of the program is the tag v$3 of $2.
There, \`make dist\` links the program with the libc.a that $1 finds.

NOTICE
cat /usr/share/doc/libc6/copyright /usr/share/common-licenses/LGPL-2.1
