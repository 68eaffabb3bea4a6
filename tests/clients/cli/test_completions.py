"""`stele completions`."""

import pytest
from support.programs import run


@pytest.mark.parametrize(("words", "expected"), [("stele deri", "derived"), ("stele sql --format pa", "parquet"), ("stele wor", "")])
def test_bash_completes_visible_commands_and_values(binary, words, expected):
    script = """source <("$0" completions bash); COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1))
        _stele stele "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"; echo "${COMPREPLY[@]}" """
    assert run("bash", "-c", script, binary, *words.split()).strip() == expected


@pytest.mark.parametrize("shell", ["zsh", "fish", "elvish", "powershell"])
def test_other_shells_get_the_options(binary, shell):
    assert "pg-listen" in run(binary, "completions", shell)
