"""Manager code: validation of user requests (`control`) and the control loops that run on the leader."""
