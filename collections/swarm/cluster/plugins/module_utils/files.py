# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Writes files atomically.

AnsibleModule.atomic_move does not fit: it gives the new file the mode of the old one, or of the umask.
"""

from __future__ import annotations

import os


def write_atomically(path, content, mode=None):
    """Replace `path` with `content` (text or bytes), and create missing parent directories.

    The file belongs to the effective user. `mode` is set before any content is written. If None, the umask decides.
    """
    directory = os.path.dirname(os.path.abspath(path))
    os.makedirs(directory, mode=0o755, exist_ok=True)
    # Not mkstemp: it always uses mode 0600, so the umask could not apply.
    temporary = os.path.join(directory, f"tmp{os.urandom(8).hex()}")
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o666 if mode is None else 0o600)
    with os.fdopen(descriptor, "wb" if isinstance(content, bytes) else "w") as file:
        if mode is not None:
            os.fchmod(descriptor, mode)
        file.write(content)
    os.replace(temporary, path)
