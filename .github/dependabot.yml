version: 2
updates:
  - package-ecosystem: cargo
    directories: [/, /plugins/strategy-ec2]
    schedule: { interval: monthly }
    cooldown: { default-days: 7 }
    groups:
      compatible: { update-types: [minor, patch] }
    # Another version of abi_stable is a new major version of the plugin ABI.
    ignore:
      - dependency-name: abi_stable
  - package-ecosystem: github-actions
    directories: [/, /.github/actions/debian]
    schedule: { interval: monthly }
    cooldown: { default-days: 7 }
    groups:
      actions: { patterns: ["*"] }
