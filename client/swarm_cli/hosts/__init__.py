"""The verbs that set up and maintain hosts. They keep an Ansible inventory and run the packaged playbooks on it."""
