---
# A manager and two workers on virtual machines; their agents are replaced while a service runs on them.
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
    destroy: ${MOLECULE_PROJECT_DIRECTORY}/tests/molecule/shared/destroy.yml

scenario:
  converge_sequence: [create, prepare, converge]
  test_sequence: [syntax, destroy, create, prepare, converge, side_effect, destroy]
