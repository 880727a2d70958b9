"""Which paths of its context a Dockerfile reads."""

import pytest

from swarm_client.compose.copied_paths import find_patterns, is_copied


@pytest.mark.parametrize(
    ("lines", "copied"),
    [
        ("COPY app.py ./", ""),
        ("COPY --from=first . .\n# COPY . .\nRUN --mount=type=cache,target=/c make", ""),
        ("copy --chown=1 app.py \\\n# why\n  ./dist/app.js /app/", "dist"),
        ('ADD [".e*", "src/", "/app/"]', ".env src/cache"),
        ("RUN --mount=type=bind,source=src,target=/src make", "src/cache"),
        *((it, ".env dist src/cache") for it in ("COPY . .", "COPY / /a", "COPY $A .", "RUN --mount=target=. make")),
    ],
)
def test_a_build_reads_only_what_its_dockerfile_names(lines, copied):
    patterns = find_patterns(f"FROM base\n{lines}".encode())
    assert [it for it in (".env", "dist", "src/cache") if is_copied(it, patterns)] == copied.split()
