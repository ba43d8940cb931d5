"""Builds the image of build/Dockerfile from finished programs and saves it, without the checks. script/release runs this."""

import argparse
import sys

from engine import Engine, Failure


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", help="an empty working folder")
    parser.add_argument("--binaries", required=True, help="the folder with the programs")
    parser.add_argument("--arch", required=True, help="their architecture: amd64 or arm64")
    parser.add_argument("--cache", help="a folder that keeps the Debian base image for the next run")
    parser.add_argument("--name", required=True, help="the image's name and tag")
    parser.add_argument("--save", required=True, help="the file to write, for docker load and podman load")
    given = parser.parse_args()
    engine = Engine(given.folder)
    engine.make_debian(given.cache)
    engine.make_swift(given.binaries)
    engine.build(given.name, architecture=given.arch)
    engine.relabel(given.name, given.arch)
    engine.save(given.save, given.name)


if __name__ == "__main__":
    try:
        main()
    except Failure as failure:
        sys.exit(f"cannot build the image: {failure}")
