---
- name: Empty the host, or else put it back
  block:
    - name: Check what the reboot would cost now
      swarm.cluster.swarm_absence: &reboot_absence
        name: "{{ reboot_turn.node }}"
        accept: "{{ swarm_reboot_accept }}"
        drop_writes: "{{ swarm_drop_writes }}"
        ignore_services: "{{ swarm_reboot_ignore_services }}"
        wait_timeout: "{{ swarm_reboot_timeout | int }}"
      delegate_to: "{{ reboot_asked }}"
      register: reboot_now

    - name: Show the costs
      ansible.builtin.debug:
        msg: "{{ reboot_now.costs }}"
      when: reboot_now.costs | length > 0

    - name: Hand over the floating address
      swarm.cluster.swarm_reboot:
        state: released
        address: "{{ reboot_now.floating_address }}"
      when: reboot_now.floating_address | length > 0

    - name: Pause the host until its reboot has ended, and empty it
      swarm.cluster.swarm_absence:
        <<: *reboot_absence
        state: away
        boot: "{{ reboot_turn.boot }}"
        notice: "{{ swarm_router_notice | int }}"
      delegate_to: "{{ reboot_asked }}"
      register: reboot_emptied

    # It has returned if all other routers are drained.
    - name: Hand over the floating address again
      swarm.cluster.swarm_reboot:
        state: released
        address: "{{ reboot_emptied.floating_address }}"
      when: reboot_emptied.floating_address | length > 0
  rescue:
    - name: Put the host back
      swarm.cluster.swarm_absence:
        name: "{{ reboot_turn.node }}"
        state: cancelled
      delegate_to: "{{ reboot_asked }}"

    - name: Report the cancelled reboot
      ansible.builtin.fail:
        msg: "{{ inventory_hostname }} was not rebooted, and has its former availability."
