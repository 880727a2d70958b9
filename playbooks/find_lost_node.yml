---
# replace_node.yml imports this one. It finds the nodes that `swarm_node` has lost, and plans their recovery.
# It changes nothing. On swarm_answering[0], it sets the facts replace_lost (the nodes' ids) and recovery_plan.
- name: Find the node
  ansible.builtin.import_playbook: find_node.yml

- name: Plan the replacement
  hosts: swarm_acting[0]
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  any_errors_fatal: true
  roles:
    - role: swarm
  vars:
    replace_state: "{{ (hostvars[target_node.host] if target_node.host else {}).node_self | default({}) }}"
    replace_nodes: "{{ node_all.nodes | map(attribute='Summary') | list }}"
    replace_down: "{{ replace_nodes | selectattr('state', 'eq', 'down') | map(attribute='id') | list }}"
    # The managers need some seconds to notice that a host is gone, and the plan waits for that.
    replace_runs: >-
      {{ target_node.id not in replace_down + ['']
         and (target_node.former | length > 0 or replace_state.node_id | default('') == target_node.id) }}
  tasks:
    - name: Check that the run has a manager and the new host
      ansible.builtin.assert:
        that: replace_lacking | length == 0
        fail_msg: Add {{ replace_lacking | join(', ') }} to --limit, or omit --limit. Nothing was changed.
        quiet: true
      vars:
        replace_lacking: "{{ [groups['swarm_answering'][0], swarm_replacement or target_node.host] | intersect(manager_left_out) }}"

    - name: Read the managed volumes
      swarm.cluster.swarm_volume_info:
      register: replace_volumes

    - name: Find the lost nodes
      ansible.builtin.set_fact:
        replace_is_back: "{{ replace_runs | bool }}"
        replace_lost: >-
          {{ (target_node.former + ([] if replace_runs | bool else [target_node.id]) + replace_removed) | select | unique | list }}
      vars:
        replace_removed: >-
          {{ replace_volumes.volumes | selectattr('node', 'in', [swarm_named_node, target_node.hostname])
             | map(attribute='node_id') | reject('in', replace_nodes | map(attribute='id') | list) | list }}

    - name: Check that the host is lost
      ansible.builtin.assert:
        that: replace_lost | length > 0 or not replace_is_back or replace_resumes | default(false)
        fail_msg: >-
          {{ swarm_named_node }} runs and is in the cluster, so nothing was changed. To exchange it without a loss, add the
          new server with {{ 'add_host' | swarm.cluster.remedy }}. Then remove this one with
          {{ 'remove_host' | swarm.cluster.remedy }}, which moves its volumes.
        quiet: true

    # It needs no Python, which a reinstalled host may lack. The file also lists the ids of all managers.
    - name: Look for the lost node's identity on the host
      ansible.builtin.raw: >-
        grep -qsE {{ ('^ {0,2}"node_id": "(' ~ replace_lost | join('|') ~ ')"') | quote }}
        {{ (replace_state_dir ~ '/state.json') | quote }}
      delegate_to: "{{ target_node.host or inventory_hostname }}"
      check_mode: false
      changed_when: false
      failed_when: false
      ignore_unreachable: true
      register: replace_identity
      when: target_node.host | length > 0 and replace_lost | length > 0 and replace_state is not unreachable
      vars:
        replace_own: "{{ hostvars[target_node.host] }}"
        replace_state_dir: >-
          {{ replace_own.swarm_certificates_state_dir | default('')
             or (replace_own.swarm_agent_settings | default({})).state_dir | default(swarm_state_dir) }}

    - name: Check that the host is not only cut off
      ansible.builtin.assert:
        that: replace_identity.rc | default(1) != 0
        fail_msg: >-
          {{ swarm_named_node }} answers over ssh and is still its old node, so its data is newer than any backup and its
          tasks may run. Nothing was changed. Bring it back: see {{ 'verb' | swarm.cluster.remedy('status') }}, and
          `systemctl status swarm-agent` on that host. To replace it anyway, switch it off or reinstall it first.
        quiet: true

    - name: Note what the lost node was
      ansible.builtin.set_fact:
        replace_was:
          lost: "{{ replace_lost }}"
          is_back: "{{ replace_is_back }}"
          hostname: "{{ target_node.hostname }}"
          manager: "{{ replace_found | selectattr('role', 'eq', 'manager') | list | length > 0 }}"
          router: >-
            {{ ['swarm.http.router', 'true'] in replace_found | map(attribute='labels') | map('dictsort') | sum(start=[]) | map('list') }}
      vars:
        replace_found: "{{ replace_nodes | selectattr('id', 'in', replace_lost) | list }}"

    - name: Plan the recovery
      ansible.builtin.include_tasks: tasks/recover_nodes.yml
      vars:
        recover_nodes: "{{ replace_lost }}"
        recover_successors: "{{ dict(replace_lost | product([target_node.id if replace_is_back else ''])) }}"
        recover_plan_only: true
      when: replace_agreed is not defined
