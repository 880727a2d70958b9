# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Accepts community.docker options (plugin_utils/community_docker.py). meta/runtime.yml lists its modules."""

from __future__ import annotations

from ..plugin_utils.declaring import Declaring


class ActionModule(Declaring):
    """Runs on the controller."""
