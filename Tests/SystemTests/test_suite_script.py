"""script/test and .ci/run in a small tree, with stand-ins for Swift, the other scripts and the tests."""

import os
import shutil
import subprocess
import sys

import pytest

from programs import ROOT, SLOW

# A stand-in fails if BROKEN names it.
STAND_IN = '#!/bin/sh\ncase " $BROKEN " in *" ${0##*/} "*) echo "${0##*/} is broken"; exit 1 ;; esac\n'
SWIFT = r"""#!/bin/bash
[ "$2" != --help ] || exec echo "--build-system <build-system> $BUILD_SYSTEMS xcode"
echo "$*" >>swift-calls
case "$*:$BROKEN" in
    *--build-tests*:*debug* | *release*:*release*) echo 'a.swift:1: error: it does not compile'; exit 1 ;;
    *--show-bin-path*) echo .build/debug; exit 0 ;;
    build*) exit 0 ;;
    *:*crash*) exit 1 ;;
esac
echo '✔ Test good(_:) with 2 test cases passed after 0.001 seconds.'
echo '➜ Test absent() skipped: "needs a thing"'
[[ $BROKEN != *unit* ]] || echo '✘ Test bad() failed after 0.001 seconds with 1 issue.'
echo '✔ Test run with 3 tests in 1 suite passed after 0.003 seconds.'
[[ $BROKEN != *unit* ]]
"""
TESTS = """
import os, pytest, abilities

abilities.IPV6.trial = lambda: open("/no/such/file")

@pytest.mark.parametrize("name", ["a system", "other"])
def test_one(name):
    assert name not in os.environ["BROKEN"]
    assert " " not in str(abilities.BIN) and (abilities.BIN / "piko").exists()

def test_unable():
    abilities.IPV6.require()
"""


@pytest.fixture
def tree(tmp_path):
    tree = tmp_path / "my piko"
    shutil.copytree(ROOT / "script/lib", tree / "script/lib")
    real = ["script/test", ".ci/run", *(f"Tests/SystemTests/{name}" for name in ("abilities.py", "outcomes.py", "pytest.ini"))]
    files = {name: (ROOT / name).read_text() for name in real}
    files |= {f"script/{name}": STAND_IN for name in ("setup", "lint", "demo", "check-monitoring", "test-docs")}
    files |= {f".build/{build}/piko": STAND_IN for build in ("debug", "release", "unoptimised/debug")}
    files |= {f"Tests/SystemTests/test_{name}.py": "" for name in ("access_admission", "http_isolation", "http_ntlm", "proxy_http")}
    files |= {
        "bin/swift": SWIFT,
        "bin/git": '#!/bin/sh\necho "${COMMIT:-00000110}"',
        "bin/promtool": STAND_IN,
        "script/lib/packages.sh": "install_packages() { :; }",
        ".venv/bin/python": f'#!/bin/sh\nexec "{sys.executable}" "$@"',
        "Tests/ConfigTests/compare_pyyaml": "",
        "Tests/AuthenticationTests/compare_pyjwt": "",
        "Tests/SystemTests/conftest.py": "pytest_plugins = ['outcomes']",
        "Tests/SystemTests/test_upgrade.py": "def test_request(): pass",
        "Tests/SystemTests/short.txt": "# A comment\n\ntest_sample.py::test_one\n",
        "Tests/SystemTests/test_sample.py": TESTS,
    }
    for name, text in files.items():
        (tree / name).parent.mkdir(parents=True, exist_ok=True)
        (tree / name).write_text(text)
        (tree / name).chmod(0o755)
    return tree


def run(tree, *words, broken="", status=0, **variables):
    """Returns the output from the first summary on."""
    environment = {"PATH": f"{tree}/bin:{os.environ['PATH']}", "BROKEN": broken, "PIKO_JOBS": "0", "PIKO_SKIP": "manual", **variables}
    done = subprocess.run(words, cwd=tree, env=environment, capture_output=True, text=True, timeout=200 * SLOW)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout.split("== summary", 1)[-1] + done.stderr


def test_the_failures_are_counted_and_repeated_without_a_build(tree):
    said = run(tree, "script/test", "all", broken="a system unit check-monitoring lint", status=1)
    assert "6 passed, 3 failed, 3 skipped\n" in said and "needs ipv6: " in said and "needs a thing" in said, said
    assert "0 passed, 1 failed" in run(tree, "script/test", "test_sample.py::test_one[a system]", broken="a system", status=1)
    assert "No test matches" in run(tree, "script/test", "-k", "mistyped", status=1)
    (tree / "swift-calls").unlink()
    assert "quik is no test file" in run(tree, "script/test", "quik", status=2)
    assert "3 passed, 0 failed, 1 skipped\n" in run(tree, "script/test", "--failed")
    assert (tree / "swift-calls").read_text() == "test --skip-build --no-parallel --scratch-path .build/unoptimised --filter=bad\n"
    assert "Nothing failed" in run(tree, "script/test", "--failed")


def test_one_run_of_ci_reports_every_failure(tree):
    said = run(tree, ".ci/run", broken="lint debug a system demo", status=1, PIKO_REQUIRE="ipv6")
    for words in "lint is broken", "it does not compile", "test_one[a system]", "forbids this skip":
        assert words in said, said
    assert "FAILED with PIKO_SEED=17: 'script/demo --once' 'script/test' 'script/lint' 'script/test release'" in said


def test_ci_has_the_variables_of_a_login(tree):
    (tree / "script/test").write_text("#!/bin/sh\nprintenv USER LOGNAME HOSTNAME LANG TERM\n")
    run(tree, ".ci/run")
    assert "\nada\nada\n" in run(tree, ".ci/run", USER="ada")


def test_ci_takes_its_seed_from_the_commit_unless_one_is_given(tree):
    (tree / "script/test").write_text('#!/bin/sh\necho "the tests got $PIKO_SEED."\n')
    assert "the tests got 255." in run(tree, ".ci/run", COMMIT="ff")
    assert "the tests got 8." in run(tree, ".ci/run", COMMIT="08")
    assert ".ci/run: PIKO_SEED=5\n" in run(tree, ".ci/run", PIKO_SEED="5")


def test_ci_builds_and_tests_each_set_of_programs_once(tree):
    said = run(tree, ".ci/run", PYTEST_ADDOPTS="-k test_one")
    assert [line.split()[:2] for line in (tree / "swift-calls").read_text().splitlines()] == [
        ["build", "--scratch-path"], ["test", "--skip-build"], ["build", "-c"]]
    assert "== system tests ended: 2 passed, 0 failed" in said


def test_the_short_run_needs_no_release_build_and_names_what_it_left_out(tree):
    said = run(tree, "script/test", broken="release a system", status=1)
    assert "4 passed, 1 failed, 1 skipped\n" in said and "Left out: the release build" in said, said
    assert "1 passed, 0 failed, 0 skipped\n" in run(tree, "script/test", "--failed")
    assert "it does not compile" in run(tree, "script/test", broken="debug", status=1)
    assert "a build failed" in run(tree, "script/test", "--failed", status=1)


def test_a_quick_run_has_one_build_and_notices_a_crash(tree):
    assert "1 passed, 1 failed, 0 skipped\n" in run(tree, "script/test", "quick", broken="crash", status=1)
    assert [line.split()[0] for line in (tree / "swift-calls").read_text().splitlines()] == ["build", "test"]


@pytest.mark.parametrize("systems", ["native swiftbuild", "swiftbuild"])
def test_only_the_native_build_system_gets_the_quick_flags(tree, systems):
    run(tree, "script/test", BUILD_SYSTEMS=systems, PIKO_SKIP="machine,short_system_tests")
    build, test = (tree / "swift-calls").read_text().splitlines()
    for call, flag in (build, "--build-system native"), (test, "--build-system native"), (build, "-whole-module-optimization"):
        assert (flag in call) == ("native" in systems), call


@pytest.mark.parametrize("required, status", [("", 0), ("zbarimg", 1)])
def test_a_missing_program_is_named_only_if_the_run_requires_it(tree, required, status):
    said = run(tree, sys.executable, "Tests/SystemTests/abilities.py", status=status, PATH="", PIKO_REQUIRE=required)
    assert ("zbar-tools" in said) == bool(required)
