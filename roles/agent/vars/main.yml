---
# The systemd units. They are variables, because a template lookup copies all variables for each host.
agent_unit: |
  # Written by the role agent.
  [Unit]
  Description=This host's part of the cluster
  Documentation=file:{{ swarm_agent_home }}
  After=docker.service network-online.target
  Wants=docker.service network-online.target
  # No number of failures is a reason to give up: a host without its agent is lost to the cluster.
  StartLimitIntervalSec=0

  [Service]
  Type=notify
  # The agent itself may not load kernel modules.
  ExecStartPre=-+/sbin/modprobe -abq ip_vs wireguard
  ExecStart={{ swarm_agent_home }}/current/bin/swarm-agent
  Restart=always
  RestartSec=200ms
  # Slow machines exist: an emulated one takes a minute to import the agent, and killing it then starts that anew.
  TimeoutStartSec=10min
  # Containers are the engine's; only the agent itself is stopped.
  KillMode=process
  RuntimeDirectory=swarm-agent
  RuntimeDirectoryMode=0755
  # Secrets of running tasks live here: a restart of the agent must not take them away.
  RuntimeDirectoryPreserve=yes
  StateDirectory=swarm-agent
  StateDirectoryMode=0700
  # The agent is what brings a host back: it goes last when memory is short.
  OOMScoreAdjust=-500
  LimitNOFILE=65536
  # The journal would drop lines of the audit log above 10,000 in 30 seconds.
  LogRateLimitIntervalSec=0
  MemoryMax=50%
  # Keys are in its memory.
  LimitCORE=0
  # It trusts the cluster's own root only, but its HTTP library would load all of the system's: 2 MiB.
  Environment=SSL_CERT_FILE=/dev/null

  # What the agent needs of root's power: networks and their settings in /proc/sys, containers' network namespaces and
  # resolv.conf files, owners of secrets' files, port 53.
  CapabilityBoundingSet=CAP_NET_ADMIN CAP_NET_RAW CAP_NET_BIND_SERVICE CAP_SYS_ADMIN CAP_SYS_PTRACE
  CapabilityBoundingSet=CAP_CHOWN CAP_FOWNER CAP_DAC_OVERRIDE
  NoNewPrivileges=yes
  ProtectSystem=strict
  ReadWritePaths=/run -{{ swarm_engine_daemon_options['data-root'] | default(ansible_facts['swarm_host']['engine_root']) }}
  ProtectHome=yes
  PrivateTmp=yes
  PrivateDevices=yes
  ProtectClock=yes
  ProtectControlGroups=yes
  ProtectKernelLogs=yes
  ProtectKernelModules=yes
  LockPersonality=yes
  MemoryDenyWriteExecute=yes
  RestrictAddressFamilies=AF_UNIX AF_INET AF_INET6 AF_NETLINK
  RestrictNamespaces=net
  RestrictRealtime=yes
  RestrictSUIDSGID=yes
  SystemCallArchitectures=native
  SystemCallFilter=@system-service setns
  SystemCallErrorNumber=EPERM

  [Install]
  WantedBy=multi-user.target

agent_page_unit: |
  # Written by the role agent.
  [Unit]
  Description=Web page of the cluster
  Documentation=file:{{ swarm_agent_home }}
  After=swarm-agent.service
  StartLimitIntervalSec=0

  [Service]
  Type=exec
  ExecStart={{ swarm_agent_home }}/current/bin/swarmctl ui --listen {{ swarm_agent_page }}
  Restart=always
  RestartSec=2s
  MemoryMax=256M
  # Its own certificate, while there is none in /etc/swarm-agent.
  StateDirectory=swarm-page
  StateDirectoryMode=0700
  # It needs the agent's socket and a port, and nothing of the agent's keys.
  InaccessiblePaths=-/var/lib/swarm-agent
  CapabilityBoundingSet=CAP_NET_BIND_SERVICE
  NoNewPrivileges=yes
  ProtectSystem=strict
  ProtectHome=yes
  PrivateTmp=yes
  PrivateDevices=yes
  ProtectKernelTunables=yes
  ProtectControlGroups=yes
  RestrictAddressFamilies=AF_UNIX AF_INET AF_INET6
  RestrictNamespaces=yes
  MemoryDenyWriteExecute=yes
  SystemCallArchitectures=native
  SystemCallFilter=@system-service
  SystemCallErrorNumber=EPERM

  [Install]
  WantedBy=multi-user.target
