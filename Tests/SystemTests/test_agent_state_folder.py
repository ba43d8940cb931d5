"""A device under systemd keeps its identity in the unit's StateDirectory."""
# ruff: noqa: F811

from peer.secure import connect_flags
from support.fleets import fleet  # noqa: F401


def test_state_dir_defaults_to_the_folder_of_the_unit(fleet, program, service, tmp_path):
    node, port, folder = fleet.start()[0], service().port, tmp_path / "unit"
    folder.mkdir()
    unit = {"STATE_DIRECTORY": f"{folder}:{tmp_path}/second"}
    fleet.device("own", port, environment=unit)
    assert not any(folder.iterdir())
    words = ["agent", "http", "{device}", port, *connect_flags(node.upstream), "--enrol.token-file", fleet.enrolment]
    program(*words, environment=unit).wait_log("^connected")
    assert any(folder.iterdir())
