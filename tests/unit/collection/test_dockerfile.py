"""A Dockerfile is split into instructions by BuildKit's rules."""

import pytest

from swarm_client.compose.dockerfile import find_base_image, list_base_images

CODE = "from app import db"


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
@pytest.mark.parametrize(
    "instruction",
    [
        f"RUN python <<EOF\n{CODE}\nEOF",
        f"run python << 'E F' >log\n{CODE}\nE F",
        f'RUN python 0<<-"EOF"\n\t{CODE}\n\t\tEOF',
        f"RUN python <<\\EOF\n{CODE} \\\nEOF",
        f"RUN python <<EOF\n\tEOF\nEOF \n{CODE}\nEOF",
        f"RUN python <<-EOF\n EOF\n{CODE}\nEOF",
        f"RUN python <<EOF \\\n  # comment\n\n  && true\n{CODE}\nEOF",
        f"COPY <<A <<B /app/\nB\nA\n{CODE}\nB",
        f"ONBUILD ADD <<EOF /app.py\n{CODE}\nCOPY --from=other / /\nEOF",
    ],
)
def test_a_heredoc_contains_no_instructions(instruction, newline):
    dockerfile = f"FROM python AS a\n{instruction}\nFROM nginx\n".replace("\n", newline)
    assert list_base_images(dockerfile, []) == ("python:latest", "nginx:latest")
    assert find_base_image(dockerfile, ["--target=a"]) == "python"


@pytest.mark.parametrize(
    "instruction",
    ["RUN echo 'a <<E' \"b <<E\" \\<<E", "RUN cat<<E <<<E", 'RUN ["cat", "<<E"]', "LABEL <<E", "RUN echo $((1 << 2))"],
)
def test_other_uses_of_the_operator_hide_no_instruction(instruction):
    assert list_base_images(f"FROM a\n{instruction}\nFROM b\nE\n", []) == ("a:latest", "b:latest")


@pytest.mark.parametrize(
    "dockerfile",
    [
        "FROM ng\\\ninx",
        "FROM ng\\ \n# comment\n\ninx",
        "# escape=`\nFROM ng`\ninx",
        "RUN a \\\\\nFROM nginx",
        "FROM nginx \\",
    ],
)
def test_continued_lines_are_joined_without_a_space(dockerfile):
    assert list_base_images(dockerfile, []) == ("nginx:latest",)
