# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Accepts community.docker options; see plugin_utils/community_docker.py."""

from __future__ import annotations

from ansible_collections.swarm.cluster.plugins.plugin_utils.declaring import Declaring


class ActionModule(Declaring):
    """Runs on the controller."""
