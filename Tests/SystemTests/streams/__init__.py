"""The parts of test_tunnel_streams.py: a cluster with agents of every kind, and streams whose two ends the test holds."""
