name: check-tools
description: Installs what the gate and the soak need besides the runner's own Go, Node.js, JDK, Maven and Chrome.

runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@v2
    - shell: bash
      run: |
        rustup toolchain install
        sudo apt-get update
        sudo apt-get install --yes --no-install-recommends \
          postgresql pgbouncer nats-server prometheus nginx restic wrk strace time python3-venv pgbackrest docker-registry \
          podman runc catatonit busybox-static musl haproxy dnsmasq-base \
          gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user-static
