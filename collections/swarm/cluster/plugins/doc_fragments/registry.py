# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Options for private registries."""

from __future__ import annotations


class ModuleDocFragment:
    DOCUMENTATION = r"""
options:
  registry_auth:
    description:
      - Credentials for private registries. A service gets only those of its image's registry. The cluster stores them
        with the service, and hosts use them to pull the image.
      - Credentials never appear in the output or the diff. Without credentials, a service keeps those that it has.
    type: list
    elements: dict
    version_added: 0.5.0
    suboptions:
      registry:
        description:
          - Host and port of the registry, such as V(registry.example.com:5000).
        type: str
        default: docker.io
      username:
        description:
          - User name.
        type: str
      password:
        description:
          - Password or access token.
        type: str
      identity_token:
        description:
          - OAuth refresh token, instead of a user name and a password.
        type: str
  with_registry_auth:
    description:
      - Whether to use the credentials of C(docker login) for registries that O(registry_auth) does not list.
        Credential helpers are supported.
      - The module uses the login of the user that runs it on the manager. If there is none for the registry, it uses
        the login on the controller.
    type: bool
    default: false
    version_added: 0.5.0
  controller_logins:
    description:
      - The controller's Docker logins. For internal use only; the controller sets this option.
    type: list
    elements: str
    version_added: 0.5.0
"""

    RESOLVE_IMAGE = r"""
options:
  resolve_image:
    description:
      - When to resolve the image name to a digest. The service is pinned to that digest, so all hosts run the same
        build. The digest comes from the registry, or from the cluster if only its hosts have the image.
      - V(changed) resolves the name if the service is new or its image changes. V(always) also rolls out a new build
        with the same name. With V(never), the module does not resolve the name, and asks the registry only to test
        a new Docker login before it replaces a service's stored one. Each host then pulls the name itself, unless
        the cluster pins it. The cluster pins a manager's own build, and a new image of a service that is pinned.
      - A digest given in the image is always kept, regardless of this option.
    type: str
    choices: [changed, always, never]
    default: changed
    version_added: 0.5.0
"""
