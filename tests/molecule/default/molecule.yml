---
# Three managers on virtual machines. The scenario runs site.yml on fresh hosts, then powers one host off.
prerun: false

ansible:
  env:
    # Molecule writes its own configuration. Use the repository's instead, as users do.
    ANSIBLE_CONFIG: ${MOLECULE_PROJECT_DIRECTORY}/ansible.cfg
  executor:
    args:
      ansible_playbook:
        - --inventory=${MOLECULE_SCENARIO_DIRECTORY}/inventory/
  playbooks:
    create: ${MOLECULE_PROJECT_DIRECTORY}/tests/molecule/shared/create.yml
    prepare: ${MOLECULE_PROJECT_DIRECTORY}/tests/molecule/shared/prepare.yml
    converge: ${MOLECULE_PROJECT_DIRECTORY}/site.yml
    side_effect: ${MOLECULE_SCENARIO_DIRECTORY}/side_effect.yml
    verify: ${MOLECULE_SCENARIO_DIRECTORY}/verify.yml
    destroy: ${MOLECULE_PROJECT_DIRECTORY}/tests/molecule/shared/destroy.yml

scenario:
  converge_sequence: [create, prepare, converge]
  test_sequence: [syntax, destroy, create, prepare, converge, idempotence, check, side_effect, verify, destroy]
