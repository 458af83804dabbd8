name: Prepare Debian
description: Prepares a container of the image `rust` for the targets of the Makefile.
runs:
  using: composite
  steps:
    # Git and the root of a user namespace cannot use the directories of another user.
    - shell: bash
      run: |
        chown -R root: . "$HOME"
        apt-get update
        apt-get install --yes --no-install-recommends elixir erlang-dev iproute2 python3-venv
        rustup component add clippy rustfmt
    - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
      with: { init-shell: none }
