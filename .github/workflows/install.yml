# Installs as a user does, on systems that the lab cannot have.
name: Install

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # The runner is both the user's computer and the only server.
  ubuntu:
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
        engine: [docker-ce, none]  # the runner's own, or Ubuntu's, which `swarm init` installs
    steps:
      - uses: actions/checkout@v7
      - name: Remove the runner's engine
        if: matrix.engine == 'none'
        run: |
          sudo systemctl stop docker.socket docker.service containerd.service
          dpkg-query --show --showformat '${Package}\n' | grep -E '^(docker|moby|containerd)' | xargs sudo apt-get purge --yes
          sudo rm -rf /var/lib/docker /var/lib/containerd /etc/docker
      - name: Make the runner a server with a firewall
        run: |
          sudo apt-get update
          sudo apt-get install --yes openssh-server ufw
          sudo systemctl start ssh
          sudo ufw allow ssh
          sudo ufw --force enable
          sudo useradd --create-home --shell /bin/bash --user-group keeper
          echo 'keeper ALL=(ALL) NOPASSWD: ALL' | sudo tee /etc/sudoers.d/keeper
          mkdir -p ~/.ssh
          ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519
          sudo install -d -o keeper -m 0700 ~keeper/.ssh
          sudo install -o keeper -m 0600 ~/.ssh/id_ed25519.pub ~keeper/.ssh/authorized_keys
          address=$(hostname --all-ip-addresses | cut -d' ' -f1)
          ssh-keyscan "$address" >> ~/.ssh/known_hosts
          echo "SERVER=keeper@$address" >> "$GITHUB_ENV"
      # As in the manual's pipelines. The runner's own Python is too old.
      - run: pipx run uv tool install .
      - run: .github/first-deploy "$SERVER"
      - name: Show the logs
        if: failure()
        run: |
          cat ~/.config/swarm/clusters/default/ansible.log || true
          sudo journalctl --no-pager --lines 300 --unit 'swarm-*' --unit docker

  macos:
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 15
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-15, macos-15-intel]
    steps:
      - uses: actions/checkout@v7
      # The runner has compilers, and a user may have none. So each dependency must come as a wheel.
      - name: Install the command
        run: |
          pipx run uv build --wheel --out-dir "$RUNNER_TEMP"
          pipx run uv tool install --no-build --with-executables-from ansible-core "$RUNNER_TEMP"/*.whl
          pipx run uv tool dir --bin >> "$GITHUB_PATH"
      - name: Use what needs no server
        working-directory: ${{ runner.temp }}
        run: |
          swarm --version
          swarm cluster ls
          ansible-playbook --inventory localhost, --syntax-check swarm.cluster.site
          mkdir site
          cd site
          echo 'services: {web: {image: busybox}}' > compose.yaml
          swarm config | grep busybox
