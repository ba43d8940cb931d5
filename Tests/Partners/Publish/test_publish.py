"""script/publish, with a registry on loopback. script/check workflows runs this in a network of its own."""

import json
import os
import subprocess
from pathlib import Path

import pytest

from peer.http1 import wait_until
from programs import ROOT, SLOW

REGISTRY = "127.0.0.1:5000"
ARCHITECTURES = ["amd64", "arm64"]


def shell(script, folder):
    return subprocess.run(["bash", "-euc", script], cwd=folder, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


VERSION = shell("script/release --version", ROOT)


@pytest.fixture(scope="module")
def originals(tmp_path_factory):
    """A small release folder for each architecture, and the registry's certificate and password."""
    folder = tmp_path_factory.mktemp("originals")
    shell("""ip link set lo up
        openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=registry -addext subjectAltName=IP:127.0.0.1 -keyout key -out cert
        perl -e 'print "ada:", crypt("secret", q($2b$04$) . "." x 22)' >passwords""", folder)
    for architecture in ARCHITECTURES:
        shell(f"""mkdir {architecture}; cd {architecture}
            git -C {ROOT} rev-parse HEAD >README.txt
            echo {architecture} >piko-agent-{VERSION}-linux-{architecture}
            (echo piko-agent-update 1 URL; sha256sum piko-agent-*-linux-*) >update
            helm package {ROOT}/operations/helm/piko{{,-agent}}
            buildah="buildah --root {folder}/images --runroot {folder}/run --storage-driver vfs"
            container=$($buildah from scratch)
            $buildah copy $container piko-agent-*-linux-* /piko
            $buildah config --arch {architecture} $container
            $buildah commit --quiet $container docker-archive:piko-{VERSION}-image-{architecture}.tar:localhost/piko:{VERSION}
            sha256sum * >SHA256SUMS""", folder)
    return folder


@pytest.fixture
def publish(originals, tmp_path):
    shell(f"cp -r {originals}/{{amd64,arm64,key,cert,passwords}} .", tmp_path)
    settings = {
        "version": "0.1",
        "storage": {"filesystem": {"rootdirectory": str(tmp_path / "registry")}},
        "auth": {"htpasswd": {"realm": "test", "path": "passwords"}},
        "http": {"addr": REGISTRY, "tls": {"certificate": "cert", "key": "key"}},
    }
    (tmp_path / "registry.yml").write_text(json.dumps(settings))

    def run(tag=f"v{VERSION}", password="secret"):
        variables = {
            "PATH": f"{Path(__file__).parent}:{os.environ['PATH']}",
            "HOME": tmp_path,
            "RELEASE": tmp_path / "release",
            "SSL_CERT_FILE": tmp_path / "cert",
            "REGISTRY_USER": "ada",
            "REGISTRY_PASSWORD": password,
        }
        words = [ROOT / "script/publish", tag, f"{REGISTRY}/Ada/piko", *ARCHITECTURES]
        return subprocess.run(words, cwd=tmp_path, env=variables, capture_output=True, text=True)

    log = tmp_path / "registry.log"
    with log.open("w") as output:
        registry = subprocess.Popen(["docker-registry", "serve", "registry.yml"], cwd=tmp_path, stdout=output, stderr=output)
    try:
        wait_until(lambda: "listening on" in log.read_text(), 20 * SLOW, log.read_text)
        yield run
    finally:
        registry.terminate()
        registry.wait()


def test_a_failed_run_can_be_repeated_and_a_good_one_cannot(publish, tmp_path):
    def fetch(path, kind="list.v2"):
        accept = f"Accept: application/vnd.docker.distribution.manifest.{kind}+json"
        curl = f"curl -fsS --noproxy '*' --cacert cert -u ada:secret -H '{accept}'"
        return json.loads(shell(f"{curl} https://{REGISTRY}/v2/ada/piko/{path}", tmp_path))

    release = tmp_path / "release"
    assert publish(password="wrong").returncode != 0
    assert (release / "is-draft").read_text() == "true\n"

    done = publish()
    assert done.returncode == 0, done.stderr
    assert (release / "is-draft").read_text() == "false\n"
    assert f"## {VERSION}\n{(release / 'notes').read_text()}## " in (ROOT / "CHANGELOG.md").read_text()
    # Three files for each architecture, two charts and the update text.
    assert len(shell("sha256sum --check SHA256SUMS", release / "files").splitlines()) == 9
    assert shell("head -n 1 update; sed 1d update | sha256sum --check", release / "files").splitlines() == [
        "piko-agent-update 1 URL", *(f"piko-agent-{VERSION}-linux-{architecture}: OK" for architecture in ARCHITECTURES)]
    images = fetch(f"manifests/{VERSION}")["manifests"]
    assert sorted(image["platform"]["architecture"] for image in images) == ARCHITECTURES
    assert all(fetch(f"manifests/{image['digest']}", "v2")["layers"] for image in images)
    for chart in "piko", "piko-agent":
        assert fetch(f"charts/{chart}/tags/list")["tags"] == [VERSION]
        values = shell(f"helm show values {chart}-{VERSION}.tgz", release / "files")
        assert f'repository: "{REGISTRY}/ada/piko"' in values

    assert "already published" in publish().stderr


@pytest.mark.parametrize(("tag", "mishap", "error"), [
    ("v99.0.0", "true", "set the version"),
    (f"v{VERSION}", "truncate -s 1 arm64/*.tar", "damaged"),
    (f"v{VERSION}", "rm -r arm64", "incomplete"),
    (f"v{VERSION}", "cd arm64; echo 0 >README.txt; rm SHA256SUMS; sha256sum * >SHA256SUMS", "another commit"),
    (f"v{VERSION}", "rm -r arm64; cp -r amd64 arm64", "two folders"),
    (f"v{VERSION}", "touch release.down", "cannot ask GitHub"),
])
def test_a_refusal_publishes_nothing(publish, tmp_path, tag, mishap, error):
    shell(mishap, tmp_path)
    done = publish(tag)
    assert done.returncode == 1 and error in done.stderr, done.stderr
    assert not (tmp_path / "release").exists()
    assert not (tmp_path / "registry").exists()
