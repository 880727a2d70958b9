---
# The connection may have led through the host that rebooted last.
- name: Connect to the host and a manager
  ansible.builtin.wait_for_connection:
    timeout: 120
  delegate_to: "{{ item }}"
  loop: "{{ [inventory_hostname, reboot_asked] | unique }}"

- name: Read the unlock key
  swarm.cluster.swarm_reboot:
    read_key: true
  delegate_to: "{{ reboot_asked }}"
  no_log: true
  register: reboot_lock
  when: reboot_turn.manages

- name: Empty the host
  ansible.builtin.import_tasks: reboot_empty.yml
  when: not reboot_turn.is_done

- name: Reboot the host and bring it back
  block:
    - name: Reboot
      ansible.builtin.reboot:
        reboot_command: systemctl reboot
        # A container keeps the kernel's id. The 22nd field is the time at which its first process started.
        boot_time_command: sh -c 'cat /proc/sys/kernel/random/boot_id && cut -d " " -f 22 /proc/1/stat'
        reboot_timeout: "{{ swarm_reboot_timeout | int }}"
        connect_timeout: 10
      when: not reboot_turn.is_done

    - name: Wait until the host is in the cluster
      swarm.cluster.swarm_reboot:
        state: rejoined
        boot: "{{ reboot_turn.boot }}"
        unlock_key: "{{ reboot_lock.unlock_key | default(swarm_unlock_key, true) }}"
        wait_timeout: "{{ swarm_reboot_timeout | int }}"

    - name: Connect to the manager again
      ansible.builtin.wait_for_connection:
        timeout: 120
      delegate_to: "{{ reboot_asked }}"
  rescue:
    - name: Report the host that has not returned
      ansible.builtin.fail:
        msg: >-
          The reboot of {{ inventory_hostname }} has not ended. The host gets no tasks, and those with data on it wait.
          If it does not answer, look at its console. When it is up, run {{ 'same_run' | swarm.cluster.remedy }} again.

- name: Bring the services back
  swarm.cluster.swarm_absence:
    name: "{{ reboot_turn.node }}"
    state: back
    notice: "{{ swarm_router_notice | int }}"
    ignore_services: "{{ swarm_reboot_ignore_services }}"
    wait_timeout: "{{ swarm_reboot_timeout | int }}"
  delegate_to: "{{ reboot_asked }}"
