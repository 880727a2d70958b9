---
argument_specs:
  main:
    short_description: Create hosts on one machine for trying and testing a cluster
    description:
      - Creates hosts on the local machine, on an isolated network, and writes C(inventories/lab.yml).
    author: swarm.cluster contributors
    options:
      lab_state:
        description: Whether the lab should exist.
        type: str
        choices: [present, absent]
        default: present
      lab_driver:
        description:
          - Type of hosts to create. C(container) creates systemd containers on the machine's engine. C(qemu) creates
            virtual machines with their own kernel.
        type: str
        choices: [container, qemu]
        default: container
      lab_hosts:
        description: Number of hosts, from 1 to 100.
        type: int
        default: 3
      lab_managers:
        description: Number of hosts in the group C(managers), starting at C(host1).
        type: int
        default: 1
      lab_router:
        description: Whether the inventory makes all hosts HTTP routers.
        type: bool
        default: false
      lab_backups:
        description: Whether site.yml turns backups on, as it does elsewhere. Their passwords go into lab_directory.
        type: bool
        default: false
      lab_subnet:
        description: A /24 for the hosts. Empty means one derived from the checkout's path.
        type: str
        default: ""
      lab_engine:
        description: Version of the hosts' Docker engine. Their Debian release follows from it. C(bare) is Debian sid without one.
        type: str
        choices: ["20.10", "26.1", "28.5", bare]
        default: "28.5"
      lab_suite:
        description: Debian release of the hosts. They get the engine of that release, unless O(lab_engine) is set.
        type: str
        choices: [bookworm, trixie]
      lab_engine_folder:
        description:
          - A folder of engine programs, laid out as in Docker's static archive. Container hosts run them in place of the
            newest O(lab_engine). The default is C(LAB_ENGINE_FOLDER) from the environment.
        type: str
      lab_image_store:
        description:
          - Image store of the engines of container hosts. With the newest engine, the default is C(LAB_STORE) from the
            environment, or C(containerd). With older engines it is C(classic).
        type: str
        choices: [containerd, classic]
      lab_mirrors:
        description: Debian mirrors or sources files for the image build. Empty means Debian's own.
        type: list
        elements: str
        default: []
      lab_memory:
        description: MiB of memory of each host, with the driver C(qemu).
        type: int
        default: 1024
      lab_directory:
        description: Directory where the C(qemu) driver keeps disks, keys and logs.
        type: path
      lab_inventory:
        description: Inventory to write.
        type: path
  container_image:
    short_description: Set up the machine's engine and the image for container hosts
    author: swarm.cluster contributors
    options:
      lab_engine:
        description: Version of the hosts' Docker engine. Their Debian release follows from it. C(bare) is Debian sid without one.
        type: str
        choices: ["20.10", "26.1", "28.5", bare]
        default: "28.5"
      lab_suite:
        description: Debian release of the hosts. They get the engine of that release, unless O(lab_engine) is set.
        type: str
        choices: [bookworm, trixie]
      lab_mirrors:
        description: Debian mirrors or sources files for the image build. Empty means Debian's own.
        type: list
        elements: str
        default: []
  qemu_power:
    short_description: Power hosts of the driver qemu on or off
    author: swarm.cluster contributors
    options:
      lab_names:
        description: Names of the hosts.
        type: list
        elements: str
        required: true
      lab_power:
        description: V(off) cuts the power. V(on) starts the hosts with their existing disks.
        type: str
        choices: ["on", "off"]
        required: true
      lab_directory:
        description: Directory where the driver keeps disks, keys and logs.
        type: path
