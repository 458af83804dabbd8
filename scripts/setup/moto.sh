#!/usr/bin/env bash
# Prints the path of the server of moto, which simulates the services of Amazon. Installs it with pip if it is
# missing. All clones of this repository share the installation.
set -euo pipefail
cd "$(dirname "$0")/../.."

requirements=plugins/strategy-ec2/tests/moto.txt
versions=$(sha256sum "$requirements")
moto=${XDG_CACHE_HOME:-$HOME/.cache}/libcluster-rs/moto-${versions:0:12}
if [[ ! -e $moto/complete ]]; then
    echo "missing: moto; pip installs it" >&2
    rm -rf "$moto"
    python3 -m venv "$moto"
    "$moto/bin/pip" install --quiet --disable-pip-version-check --requirement "$requirements" >&2
    touch "$moto/complete"
fi
echo "$moto/bin/moto_server"
