"""Pure rules that need no cluster: labels, constraints, subnets and addresses. The agent imports them too."""
